//! The values that the meta-schema allows for assertion keywords. Annotations may be anything, as in Confluent's registry.

use super::graph::Types;
use super::number::Number;
use super::value::Value;

pub const CHECKED: [(&str, Form); 16] = [
    ("exclusiveMaximum", Form::Number),
    ("exclusiveMinimum", Form::Number),
    ("maxContains", Form::Count),
    ("maxItems", Form::Count),
    ("maxLength", Form::Count),
    ("maxProperties", Form::Count),
    ("maximum", Form::Number),
    ("minContains", Form::Count),
    ("minItems", Form::Count),
    ("minLength", Form::Count),
    ("minProperties", Form::Count),
    ("minimum", Form::Number),
    ("multipleOf", Form::Positive),
    ("pattern", Form::String),
    ("type", Form::TypeNames),
    ("uniqueItems", Form::Boolean),
];

#[derive(Clone, Copy)]
pub enum Form {
    Boolean,
    Count,
    Number,
    Positive,
    String,
    TypeNames,
}

impl Form {
    pub fn check(self, keyword: &str, value: &Value<'_>) -> Result<(), String> {
        let zero = Number::Signed(0);
        let problem = match (self, value) {
            (Form::TypeNames, _) if names_types(value) => return Ok(()),
            (Form::TypeNames, _) => {
                return Err(format!("type must be a JSON type or a list of different ones, and it is {value}"));
            }
            (Form::Count, Value::Number(number)) if number.is_integer() && *number < zero => {
                "is less than the minimum of 0"
            }
            (Form::Positive, Value::Number(number)) if *number <= zero => "is less than or equal to the minimum of 0",
            (Form::Count, Value::Number(number)) if number.is_integer() => return Ok(()),
            (Form::Number | Form::Positive, Value::Number(_))
            | (Form::Boolean, Value::Bool(_))
            | (Form::String, Value::String(_)) => return Ok(()),
            (Form::Boolean, _) => r#"is not of type "boolean""#,
            (Form::Count, _) => r#"is not of type "integer""#,
            (Form::Number | Form::Positive, _) => r#"is not of type "number""#,
            (Form::String, _) => r#"is not of type "string""#,
        };
        Err(format!("{keyword} is invalid: {value} {problem}"))
    }
}

fn names_types(value: &Value<'_>) -> bool {
    let names = if let Value::Array(items) = value { &items[..] } else { std::slice::from_ref(value) };
    // It ends at the eighth name at the latest, because there are seven types.
    let is_new_type = |(index, name): (usize, &Value<'_>)| {
        name.as_str().is_some_and(|name| {
            Types::named(name) != Types::NONE && names[..index].iter().all(|earlier| earlier.as_str() != Some(name))
        })
    };
    !names.is_empty() && names.iter().enumerate().all(is_new_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: &str = r#"null true 0 -0.0 1 2.0 -1 -2.0 0.5 -0.5 1e300 -1e300 18446744073709551615 "" "9" "string" "String" {} [] [1]
        ["null"] ["null","null"] ["integer","number"] ["text"] [["null"]] ["array","boolean","integer","null","number","object","string"]"#;

    #[test]
    fn it_agrees_with_the_meta_schema() {
        for (keyword, form) in CHECKED {
            for text in VALUES.split_whitespace() {
                let schema = serde_json::json!({ keyword: serde_json::from_str::<serde_json::Value>(text).unwrap() });
                let expected = match keyword {
                    "maxContains" | "minContains" => jsonschema::draft201909::meta::is_valid(&schema),
                    _ => jsonschema::draft7::meta::is_valid(&schema),
                };
                assert_eq!(form.check(keyword, &Value::parse(text, 4).unwrap()).is_ok(), expected, "{schema}");
            }
        }
    }
}
