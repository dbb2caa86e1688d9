//! Look-ups by name, for programs that were written against an earlier release. They panic on an unknown name or the
//! wrong type.

use super::setting::Type;
use super::{ResourceKind, Settings, definitions};
use types::Text;

macro_rules! getters {
    ($($name:ident: $type:ty),*) => {
        impl Settings {$(
            #[doc(hidden)]
            #[deprecated = "use `get(setting!(NAME))`, which the compiler checks"]
            #[must_use]
            pub fn $name(&self, name: &str) -> <$type as Type>::Borrowed<'_> {
                let index = definitions(ResourceKind::Broker).position(|known| known.name == name);
                let index = index.unwrap_or_else(|| panic!("no configuration is called {name}"));
                <$type>::read(self.effective[index].as_ref())
            }
        )*}
    };
}

getters!(boolean: bool, i64: i64, optional_i64: Option<i64>, f64: f64, text: Option<Text>, list: Vec<Text>);
