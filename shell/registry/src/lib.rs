//! A schema registry with Confluent's REST API, whose state is in the topic `_schemas`.
