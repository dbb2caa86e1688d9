//! The wire format, schema evolution and invalid records.

use super::*;
use std::fmt::Debug;

/// What confluent-kafka 2.16 for Python writes for the orders of `shop`, after the schema id and any message indexes.
const AVRO: &[u8] = b"\nk\xc3\xa1va\xf3\x03\x02\x02\nto go\x04\0\0\0\0\0\0\xf8?\0\0\0\0\0\0\0@\0\x02\x08milk\x02\0\
    \x80\x90\xd7\xb2\xe6c\x04\xfb2\x04\0\xff";
const JSON: &[u8] = r#"{"item":"káva","price":{"cents":-250}}"#.as_bytes();
const PROTOBUF: &[u8] = b"\n\x05k\xc3\xa1va\x12\x0b\x08\x86\xfe\xff\xff\xff\xff\xff\xff\xff\x01";
const INDEXES: &[u8] = b"\x04\x02\x02";

async fn check<T: Debug + PartialEq, S: Serializer<T> + Deserializer<Option<T>>>(
    fixture: &Fixture,
    make: fn(&SchemaRegistry) -> Result<S, Error>,
    value: T,
    indexes: &[u8],
    body: &[u8],
) -> Result<(), Error> {
    let in_prefix = write(&make(&fixture.connect("")?)?, &value).await?;
    let latest = fixture.call("GET", &format!("/subjects/{}-value/versions/latest", topic()), "").await;
    let id = u32::try_from(latest["id"].as_u64().expect("it has an id")).expect("it is small");
    assert_eq!(in_prefix.value, Some([&[0][..], &id.to_be_bytes(), indexes, body].concat().into()));
    assert_eq!((in_prefix.headers.len(), latest["references"][0]["version"].as_u64()), (0, Some(1)));

    let in_header =
        write(&make(&fixture.connect("value.schema.id.serializer=HeaderSchemaIdSerializer")?)?, &value).await?;
    let guid =
        u128::from_str_radix(&latest["guid"].as_str().expect("it has a GUID").replace('-', ""), 16).expect("it is one");
    let header = Bytes::from([&[1][..], &guid.to_be_bytes(), indexes].concat());
    assert_eq!(
        (in_header.value.as_deref(), &in_header.headers[..]),
        (Some(body), &[("__value_schema_id".into(), Some(header))][..])
    );

    let codec = make(&fixture.connect("auto.register.schemas=false")?)?;
    // A copied header would hide the prefix.
    let mut copy = in_header.clone();
    codec.serialize(&mut copy, Part::Value, &value).await?;
    assert_eq!((&copy.value, copy.headers.len()), (&in_prefix.value, 0));
    for record in [&in_prefix, &in_header] {
        assert_eq!(read(&codec, record).await?.as_ref(), Some(&value));
    }
    assert_eq!(read(&codec, &ProducerRecord { value: None, ..in_header }).await?, None);
    let truncated = in_prefix.value.as_ref().map(|value| value.slice(..value.len() - 1));
    assert_invalid(read(&codec, &ProducerRecord { value: truncated, ..in_prefix }).await, &format!("schema {id}"));
    Ok(())
}

#[test]
fn avro_has_the_bytes_of_confluents_serializer() {
    with_registry(async |fixture| check(&fixture, shop::avro, shop::order(), &[], AVRO).await);
}

#[test]
fn json_has_the_bytes_of_confluents_serializer() {
    with_registry(async |fixture| check(&fixture, shop::json, shop::purchase(), &[], JSON).await);
}

#[test]
fn protobuf_has_the_bytes_of_confluents_serializer() {
    with_registry(async |fixture| check(&fixture, shop::protobuf, shop::purchase(), INDEXES, PROTOBUF).await);
}

#[test]
fn an_older_record_is_resolved_to_the_readers_schema_or_type() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Loose {
        cm: i64,
        site: Option<String>,
    }
    with_registry(async |fixture| {
        let registry = fixture.connect("")?;
        let (older, newer) = (Avro::new(&registry, OLD)?, Avro::new(&registry, NEW)?);
        let (first, second) = (write(&older, &old(62)).await?, write(&newer, &new(70)).await?);
        assert_eq!([read(&newer, &first).await?, read(&newer, &second).await?], [Some(new(62)), Some(new(70))]);
        assert_invalid(read(&older, &second).await, "field 'river': it is missing in the writer's schema");
        assert_eq!(read(&Avro::without_schema(&registry), &first).await?, Some(Loose { cm: 62, site: None }));
        let latest = Avro::without_schema(&fixture.connect("use.latest.version=true")?);
        assert_eq!(read(&latest, &first).await?, Some(new(62)));
        Ok(())
    });
}

#[test]
fn a_record_without_a_fitting_schema_is_invalid() {
    with_registry(async |fixture| {
        let registry = fixture.connect("")?;
        let avro = Avro::<Old>::new(&registry, OLD)?;
        for (value, why) in [
            (&b"text"[..], "does not start with a magic byte"),
            (b"", "does not start with a magic byte"),
            (b"\0\0\0\0\x63", "40403"),
            (b"\0\xff\xff\xff\xff", "40403"),
            (b"\x01sixteen bytes...", "40403"),
        ] {
            assert_invalid(read(&avro, &ProducerRecord::new(topic(), value)).await, why);
        }
        let order = write(&shop::protobuf(&registry)?, &shop::purchase()).await?;
        assert_invalid(read(&avro, &order).await, "expected the format AVRO, found PROTOBUF");
        let receipts = Protobuf::<shop::Money>::without_schema(&registry, "shop.Receipt");
        assert_invalid(
            read(&receipts, &order).await,
            "expected the message type shop.Receipt, found shop.Basket.Order",
        );
        Ok(())
    });
}

#[test]
fn json_is_validated_when_it_is_written_unless_the_option_says_otherwise() {
    with_registry(async |fixture| {
        let costly = shop::Purchase { price: Some(shop::Money { cents: 1001 }), ..shop::purchase() };
        assert_invalid(write(&shop::json(&fixture.connect("")?)?, &costly).await, "cents");
        let record = write(&shop::json(&fixture.connect("json.fail.invalid.schema=false")?)?, &costly).await?;
        assert_eq!(read(&JsonSchema::without_schema(&fixture.connect("")?), &record).await?, Some(costly));
        assert_invalid(read(&shop::json(&fixture.connect("json.fail.invalid.schema=true")?)?, &record).await, "cents");
        Ok(())
    });
}
