//! The values that the meta-schema allows for assertion keywords. Annotations may be anything, as in Confluent's registry.

use super::graph::Types;
use super::number::Number;
use super::value::Value;

pub fn check(keyword: &str, value: &Value<'_>) -> Result<(), String> {
    let (number, zero) = (value.as_number(), Number::Signed(0));
    let problem = match keyword {
        "type" if !names_types(value) => {
            return Err(format!("type must be a JSON type or a list of different ones, and it is {value}"));
        }
        "uniqueItems" if !matches!(value, Value::Bool(_)) => r#"is not of type "boolean""#,
        "pattern" if value.as_str().is_none() => r#"is not of type "string""#,
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" if number.is_none() => {
            r#"is not of type "number""#
        }
        "multipleOf" if number.is_some_and(|number| number <= zero) => "is less than or equal to the minimum of 0",
        "minContains" | "maxContains" | "minItems" | "maxItems" | "minLength" | "maxLength" | "minProperties"
        | "maxProperties" => match number.filter(|number| number.is_integer()) {
            None => r#"is not of type "integer""#,
            Some(count) if count < zero => "is less than the minimum of 0",
            Some(_) => return Ok(()),
        },
        _ => return Ok(()),
    };
    Err(format!("{keyword} is invalid: {value} {problem}"))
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

    const KEYWORDS: &str =
        "exclusiveMaximum exclusiveMinimum maxContains maxItems maxLength maxProperties maximum minContains
        minItems minLength minProperties minimum multipleOf pattern type uniqueItems";
    const VALUES: &str = r#"null true 0 -0.0 1 2.0 -1 -2.0 0.5 -0.5 1e300 -1e300 18446744073709551615 "" "9" "string" "String" {} [] [1]
        ["null"] ["null","null"] ["integer","number"] ["text"] [["null"]] ["array","boolean","integer","null","number","object","string"]"#;

    #[test]
    fn it_agrees_with_the_meta_schema() {
        for keyword in KEYWORDS.split_whitespace() {
            for text in VALUES.split_whitespace() {
                let schema = serde_json::json!({ keyword: serde_json::from_str::<serde_json::Value>(text).unwrap() });
                let expected = match keyword {
                    "maxContains" | "minContains" => jsonschema::draft201909::meta::is_valid(&schema),
                    _ => jsonschema::draft7::meta::is_valid(&schema),
                };
                assert_eq!(check(keyword, &Value::parse(text, 4).unwrap()).is_ok(), expected, "{schema}");
            }
        }
    }
}
