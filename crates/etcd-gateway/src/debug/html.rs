//! HTML helpers for the debug pages: the page frame, escaping, links and query parameters.

use std::fmt::{self, Write as _};

use axum::response::{IntoResponse, Response};
use http::header;

/// The style sheet of all pages.
const STYLE: &str = "body{font-family:sans-serif;margin:1.5em}table{border-collapse:collapse}\
    td,th{border:1px solid #ccc;padding:.2em .6em;text-align:left;vertical-align:top}\
    td.n{text-align:right}pre{margin:0}";

/// A page that is being written.
pub(crate) struct Page(String);

impl Page {
    pub(crate) fn new(title: &str) -> Page {
        let title = Escaped(title);
        Page(format!(
            "<!DOCTYPE html>\n<html><head><meta charset=\"utf-8\"><title>{title}</title>\
             <style>{STYLE}</style></head>\n<body>\n<h1>{title}</h1>\n"
        ))
    }

    /// Appends raw HTML, without escaping.
    pub(crate) fn add(&mut self, html: fmt::Arguments<'_>) {
        self.0.write_fmt(html).expect("writing to a String cannot fail");
    }

    pub(crate) fn finish(mut self) -> Response {
        self.0.push_str("</body></html>\n");
        ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], self.0).into_response()
    }
}

/// Displays a value with HTML escaping.
pub(crate) struct Escaped<T>(pub(crate) T);

impl<T: fmt::Display> fmt::Display for Escaped<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.to_string().chars() {
            match character {
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '&' => f.write_str("&amp;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                character => f.write_char(character)?,
            }
        }
        Ok(())
    }
}

/// The query parameters of a trace page, as in Go's `x/net/trace`.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(default)]
pub(crate) struct TraceQuery {
    /// The trace family; empty for the overview.
    fam: String,
    /// The bucket number within the family.
    b: String,
    /// Whether requests are expanded to show their events.
    exp: String,
}

impl TraceQuery {
    /// The selected family and bucket number.
    pub(crate) fn bucket(&self) -> Option<(&str, i64)> {
        let number = self.b.parse().ok()?;
        (!self.fam.is_empty()).then_some((self.fam.as_str(), number))
    }

    pub(crate) fn is_expanded(&self) -> bool {
        matches!(self.exp.as_str(), "1" | "t" | "T" | "true" | "TRUE" | "True")
    }
}

/// A link to a bucket of a family.
pub(crate) fn link(page: &str, family: &str, bucket: i64, label: &str) -> String {
    let (family, label) = (Escaped(family), Escaped(label));
    format!("<a href=\"{page}?fam={family}&amp;b={bucket}\">{label}</a>")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_escaped() {
        assert_eq!(Escaped("<a&'\">").to_string(), "&lt;a&amp;&#39;&quot;&gt;");
    }

    #[test]
    fn a_bucket_needs_a_family_and_a_number() {
        let query =
            |fam: &str, b: &str| TraceQuery { fam: fam.into(), b: b.into(), exp: "1".into() };
        assert_eq!(query("kv", "-1").bucket(), Some(("kv", -1)));
        assert!(query("kv", "0").is_expanded());
        for (fam, b) in [("", "0"), ("kv", ""), ("kv", "x")] {
            assert_eq!(query(fam, b).bucket(), None);
        }
    }
}
