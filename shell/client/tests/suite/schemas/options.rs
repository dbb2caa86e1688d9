//! Confluent's options: how a schema is chosen, under which subject, and with which credentials.

use super::*;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

#[test]
fn the_strategy_names_the_subject() {
    with_registry(async |fixture| {
        let key = "key.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
        let registry = fixture.connect(&format!("{key} value.subject.name.strategy=RecordNameStrategy"))?;
        let avro = Avro::new(&registry, OLD)?;
        let mut record = write(&avro, &old(1)).await?;
        avro.serialize(&mut record, Part::Key, &old(1)).await?;
        assert_eq!((&record.key, read(&avro, &record).await?), (&record.value, Some(old(1))));
        write(&shop::json(&registry)?, &shop::purchase()).await?;
        write(&shop::protobuf(&registry)?, &shop::purchase()).await?;
        let of_key = format!("{}-shop.Gauge", topic());
        let expected = ["Purchase", &of_key, "money.json", "shop.Basket.Order", "shop.Gauge", "shop/money.proto"];
        assert_eq!(fixture.call("GET", "/subjects", "").await, serde_json::json!(expected));
        assert_registry_error(
            write(&Avro::new(&registry, r#""int""#)?, &1).await,
            "needs the schema of an Avro record",
        );
        Ok(())
    });
}

#[test]
fn without_registering_a_schema_is_looked_up_or_the_latest() {
    #[derive(Serialize)]
    struct Level {
        cm: i32,
    }
    with_registry(async |fixture| {
        let looking_up = || Avro::new(&fixture.connect("auto.register.schemas=false")?, OLD);
        assert_registry_error(write(&looking_up()?, &old(1)).await, "40401");
        assert_eq!(fixture.count(&format!("POST /subjects/{}-value/versions", topic())), 0);
        let registry = fixture.connect("")?;
        let first = write(&Avro::new(&registry, OLD)?, &old(1)).await?;
        let second = write(&Avro::new(&registry, NEW)?, &new(1)).await?;
        assert_eq!(write(&looking_up()?, &old(1)).await?.value, first.value);
        assert_registry_error(write(&Avro::new(&registry, r#""int""#)?, &1).await, "(error 409)");
        assert_registry_error(write(&Avro::without_schema(&registry), &1).await, "use.latest.version");

        let latest = fixture.connect("use.latest.version=true")?;
        assert_eq!(write(&Avro::without_schema(&latest), &Level { cm: 1 }).await?.value, second.value);
        assert_invalid(
            write(&Avro::new(&latest, OLD)?, &old(1)).await,
            "field 'river': 'shop.Gauge' has no such field",
        );
        let textual = NEW.replace("long", "string");
        assert_registry_error(write(&Avro::new(&latest, &*textual)?, &new(1)).await, "latest.compatibility.strict");
        let lenient = fixture.connect("use.latest.version=true latest.compatibility.strict=false")?;
        assert_eq!(write(&Avro::new(&lenient, textual)?, &new(1)).await?.value, second.value);
        Ok(())
    });
}

#[test]
fn the_latest_version_expires_but_outlasts_an_outage() {
    with_registry(async |fixture| {
        let registry = fixture.connect("normalize.schemas=true")?;
        let first = write(&Avro::new(&registry, r#""int""#)?, &1).await?.value;
        assert_eq!(fixture.count(&format!("POST /subjects/{}-value/versions?normalize=true", topic())), 1);
        let latest = Avro::without_schema(&fixture.connect("use.latest.version=true latest.cache.ttl.sec=0")?);
        assert_eq!(write(&latest, &1).await?.value, first);
        fixture.set(Mode::Refusing(401));
        let before = fixture.count("GET");
        while fixture.count("GET") < before + 2 {
            assert_eq!(write(&latest, &1).await?.value, first);
            tokio::task::yield_now().await;
        }
        fixture.set(Mode::Up);
        let second = write(&Avro::new(&registry, r#""long""#)?, &1).await?.value;
        while write(&latest, &1).await?.value != second {
            tokio::task::yield_now().await;
        }
        Ok(())
    });
}

#[test]
fn a_schema_with_rules_is_not_written() {
    with_registry(async |fixture| {
        let rule = serde_json::json!({ "name": "pii", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT" });
        let body = serde_json::json!({ "schema": OLD, "ruleSet": { "domainRules": [rule] } });
        fixture.call("POST", &format!("/subjects/{}-value/versions", topic()), &body.to_string()).await;
        for options in ["", "auto.register.schemas=false", "use.latest.version=true"] {
            assert_registry_error(write(&Avro::new(&fixture.connect(options)?, OLD)?, &old(1)).await, "has rules");
        }
        Ok(())
    });
}

struct TlsListener(TcpListener, TlsAcceptor);

impl axum::serve::Listener for TlsListener {
    type Io = tokio_rustls::server::TlsStream<TcpStream>;
    type Addr = std::net::SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let (stream, peer) = axum::serve::Listener::accept(&mut self.0).await;
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, peer);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.0.local_addr()
    }
}

#[test]
fn a_secured_registry_needs_its_ca_and_a_password() {
    with_registry(async |fixture| {
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("the name is valid");
        let key = rustls::pki_types::PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let config = rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config = config.with_safe_default_protocol_versions().expect("ring has them").with_no_client_auth();
        let config = config.with_single_cert(vec![identity.cert.der().clone()], key.into()).expect("they match");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let url = format!("https://{}", listener.local_addr().expect("it is bound"));
        tokio::spawn(axum::serve(TlsListener(listener, Arc::new(config).into()), fixture.router()).into_future());
        fixture.set(Mode::Requiring("Basic YWxpY2U6aHVzaA=="));

        let other = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("the name is valid");
        let attempt = async |ca: String, user: &str| {
            let registry = SchemaRegistry::from_map([
                ("schema.registry.url", &*url),
                ("schema.registry.ssl.truststore.type", "PEM"),
                ("schema.registry.ssl.truststore.certificates", &ca),
                ("basic.auth.user.info", user),
            ])?;
            write(&Avro::new(&registry, OLD)?, &old(1)).await
        };
        assert_registry_error(attempt(other.cert.pem(), "alice:hush").await, "certificate");
        assert_eq!(fixture.count(""), 0);
        assert_registry_error(attempt(identity.cert.pem(), "alice:wrong").await, "basic.auth.user.info");
        attempt(identity.cert.pem(), "alice:hush").await.map(drop)
    });
}

#[test]
fn a_wrong_option_or_schema_is_refused_at_once() {
    let connect = |options: &[(&str, &str)]| {
        SchemaRegistry::from_map([&[("schema.registry.url", "http://127.0.0.1:1")], options].concat())
    };
    let refusal = |error: Option<Error>, why: &str| {
        assert!(matches!(&error, Some(Error::BadOption(message)) if message.contains(why)), "{why}: {error:?}");
    };
    for (options, why) in [
        (&[("auto.register.schema", "false")][..], "did you mean auto.register.schemas?"),
        (&[("use.schema.id", "1")], "unsupported serializer option use.schema.id"),
        (&[("normalize.schemas", "yes")], "expected true or false"),
        (&[("latest.cache.ttl.sec", "-2")], "expected seconds"),
        (&[("use.latest.version", "true"), ("auto.register.schemas", "true")], "requires auto.register.schemas=false"),
        (&[("key.subject.name.strategy", "com.example.RecordNameStrategy")], "expected TopicNameStrategy or"),
        (&[("schema.registry.url", "")], "is required"),
    ] {
        refusal(connect(options).err(), why);
    }
    let registry = connect(&[("bootstrap.servers", "127.0.0.1:1")]).expect("a Kafka client's options may be there");
    refusal(Avro::<Old>::new(&registry, r#""Missing""#).err(), "invalid AVRO schema");
    refusal(Protobuf::<shop::Money>::new(&registry, "Cash", include_str!("shop/money.proto")).err(), "no message type");
}
