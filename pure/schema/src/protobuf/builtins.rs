//! The files that a schema may import without a reference. Clients have their own copies, and never register them.

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

pub const META: &str = "confluent/meta.proto";
pub const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

/// The features that are newer than the library's `descriptor.proto`.
const NEWER_FEATURES: &str = "message FeatureSet {
    enum EnforceNamingStyle { ENFORCE_NAMING_STYLE_UNKNOWN = 0; STYLE2024 = 1; STYLE_LEGACY = 2; }
    enum DefaultSymbolVisibility {
      DEFAULT_SYMBOL_VISIBILITY_UNKNOWN = 0; EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3; STRICT = 4;
    }
    optional EnforceNamingStyle enforce_naming_style = 7; optional DefaultSymbolVisibility default_symbol_visibility = 8;
    extensions 1000 to 10000;
}";

/// A file of `google/protobuf/`.
pub fn standard(name: &str) -> Option<FileDescriptorProto> {
    let file = DescriptorPool::global().get_file_by_name(name)?;
    let mut file = FileDescriptorProto { source_code_info: None, ..file.file_descriptor_proto().clone() };
    file.message_type.iter_mut().filter(|message| message.name() == "FeatureSet").for_each(update_features);
    Some(file)
}

fn update_features(features: &mut DescriptorProto) {
    let newer = protox::file::File::from_source(DESCRIPTOR, NEWER_FEATURES).expect("it is valid");
    let newer = FileDescriptorProto::from(newer).message_type.remove(0);
    features.field.extend(newer.field);
    features.enum_type.extend(newer.enum_type);
    features.extension_range = newer.extension_range;
    // `utf8_validation = NONE` was renumbered before editions were released.
    let values = features.enum_type.iter_mut().flat_map(|inner| &mut inner.value);
    values.filter(|value| value.name() == "NONE").for_each(|value| value.number = Some(3));
}

pub fn is_standard(name: &str) -> bool {
    name.starts_with("google/protobuf/") && DescriptorPool::global().get_file_by_name(name).is_some()
}

/// The text of any other built-in file.
pub fn text(name: &str) -> Option<String> {
    if let Some((_, body)) = LANGUAGE_FEATURES.iter().find(|(path, _)| *path == name) {
        return Some(format!("package pb; import '{DESCRIPTOR}'; {body}"));
    }
    let (directory, _) = name.rsplit_once('/')?;
    let (_, body) = FILES.iter().find(|(path, _)| *path == name)?;
    Some(format!("syntax = 'proto3'; package {}; {body}", directory.replace('/', ".")))
}

const LANGUAGE_FEATURES: [(&str, &str); 3] = [
    (
        "google/protobuf/cpp_features.proto",
        "extend google.protobuf.FeatureSet { optional CppFeatures cpp = 1000; }
        message CppFeatures {
          enum StringType { STRING_TYPE_UNKNOWN = 0; VIEW = 1; CORD = 2; STRING = 3; }
          optional bool legacy_closed_enum = 1; optional StringType string_type = 2; optional bool enum_name_uses_string_view = 3;
        }",
    ),
    (
        "google/protobuf/java_features.proto",
        "extend google.protobuf.FeatureSet { optional JavaFeatures java = 1001; }
        message JavaFeatures {
          enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; DEFAULT = 1; VERIFY = 2; }
          enum NestInFileClass { NEST_IN_FILE_CLASS_UNKNOWN = 0; NO = 1; YES = 2; LEGACY = 3; }
          optional bool legacy_closed_enum = 1; optional Utf8Validation utf8_validation = 2; optional bool large_enum = 3;
          optional bool use_old_outer_classname_default = 4; optional NestInFileClass nest_in_file_class = 5;
        }",
    ),
    (
        "google/protobuf/go_features.proto",
        "extend google.protobuf.FeatureSet { optional GoFeatures go = 1002; }
        message GoFeatures {
          enum APILevel { API_LEVEL_UNSPECIFIED = 0; API_OPEN = 1; API_HYBRID = 2; API_OPAQUE = 3; }
          enum StripEnumPrefix {
            STRIP_ENUM_PREFIX_UNSPECIFIED = 0; STRIP_ENUM_PREFIX_KEEP = 1; STRIP_ENUM_PREFIX_GENERATE_BOTH = 2; STRIP_ENUM_PREFIX_STRIP = 3;
          }
          optional bool legacy_unmarshal_json_enum = 1; optional APILevel api_level = 2; optional StripEnumPrefix strip_enum_prefix = 3;
        }",
    ),
];

pub const FILES: [(&str, &str); 20] = [
    (
        META,
        "import 'google/protobuf/descriptor.proto';
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }",
    ),
    ("confluent/type/decimal.proto", "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }"),
    ("confluent/type/variant.proto", "message Variant { bytes metadata = 1; bytes value = 2; }"),
    // The path in older Python clients.
    ("confluent/types/decimal.proto", "import public 'confluent/type/decimal.proto';"),
    (
        "google/type/calendar_period.proto",
        "enum CalendarPeriod {
          CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7;
        }",
    ),
    (
        "google/type/color.proto",
        "import 'google/protobuf/wrappers.proto';
        message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    ("google/type/date.proto", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime.proto",
        "import 'google/protobuf/duration.proto';
        message DateTime {
          int32 year = 1; int32 month = 2; int32 day = 3;
          int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
          oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }
        }
        message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "google/type/dayofweek.proto",
        "enum DayOfWeek {
          DAY_OF_WEEK_UNSPECIFIED = 0;
          MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7;
        }",
    ),
    ("google/type/decimal.proto", "message Decimal { string value = 1; }"),
    (
        "google/type/expr.proto",
        "message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }",
    ),
    ("google/type/fraction.proto", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "google/type/interval.proto",
        "import 'google/protobuf/timestamp.proto';
        message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    ("google/type/latlng.proto", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("google/type/money.proto", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    (
        "google/type/month.proto",
        "enum Month {
          MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6;
          JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12;
        }",
    ),
    (
        "google/type/phone_number.proto",
        "message PhoneNumber {
          message ShortCode { string region_code = 1; string number = 2; }
          oneof kind { string e164_number = 1; ShortCode short_code = 2; }
          string extension = 3;
        }",
    ),
    (
        "google/type/postal_address.proto",
        "message PostalAddress {
          int32 revision = 1; string region_code = 2; string language_code = 3; string postal_code = 4;
          string sorting_code = 5; string administrative_area = 6; string locality = 7; string sublocality = 8;
          repeated string address_lines = 9; repeated string recipients = 10; string organization = 11;
        }",
    ),
    ("google/type/quaternion.proto", "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }"),
    (
        "google/type/timeofday.proto",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
];
