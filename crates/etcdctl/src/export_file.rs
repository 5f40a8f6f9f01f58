//! The file of `export` and `import`: a line of JSON for each key, and a closing line.
//!
//! ```text
//! {"key":"/a/db","value":"host=db1\n"}
//! {"key":"/a/logo","value_base64":"iVBORw=="}
//! {"end":{"prefix":"/a/","revision":7,"leased_keys_left_out":1}}
//! ```

mod line;
pub(crate) mod reader;
pub(crate) mod writer;
