//! The pages, scripts and styles in `web/`, which are compiled into the binary.

use crate::reply;
use axum::response::Response;

macro_rules! embedded {
    ($($path:literal)*) => { &[$(($path, include_str!(concat!("../web/", $path)))),*] };
}

const FILES: &[(&str, &str)] = embedded! {
    "index.html" "icon.svg" "style.css" "theme.js" "main.js"
    "lib/api.js" "lib/chart.js" "lib/dialog.js" "lib/dom.js" "lib/format.js" "lib/payload.js" "lib/view.js" "lib/widgets.js"
    "pages/acls.js" "pages/balance.js" "pages/dead-letters.js" "pages/group.js" "pages/groups.js" "pages/jobs.js" "pages/live-charts.js"
    "pages/overview.js" "pages/produce.js" "pages/quotas.js" "pages/record.js" "pages/records.js" "pages/reset.js" "pages/sign-in.js"
    "pages/topic.js" "pages/topics.js" "pages/transactions.js" "pages/users.js"
    "lib/configs.js" "pages/broker.js" "pages/mirrors.js" "pages/usage.js" "pages/visibility.js"
    "lib/schema.js" "pages/schema.js" "pages/schema-differences.js" "pages/schema-forms.js" "pages/subject.js" "pages/subjects.js"
};

pub fn find(path: &str) -> Option<Response> {
    let path = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (_, text) = FILES.iter().find(|(name, _)| *name == path)?;
    let content_type = match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some(reply::with_type(content_type, *text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_is_embedded() {
        for directory in ["lib", "pages"] {
            for entry in std::fs::read_dir(format!("{}/web/{directory}", env!("CARGO_MANIFEST_DIR")))
                .expect("the directory exists")
            {
                let path = format!("/{directory}/{}", entry.expect("it is readable").file_name().display());
                assert!(find(&path).is_some(), "{path}");
            }
        }
        assert!(find("/../Cargo.toml").is_none());
    }
}
