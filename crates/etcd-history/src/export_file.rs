//! The file of `export` and `import`: an opening line, a line of JSON for each key, and a closing line.
//!
//! ```text
//! {"begin":{"with_leases":false}}
//! {"key":"/a/db","value":"host=db1\n"}
//! {"key":"/a/logo","value_base64":"iVBORw=="}
//! {"end":{"prefix":"/a/"}}
//! ```
//!
//! It has nothing but the keys and the command's arguments, so that equal keys give equal bytes.

mod line;
mod objects;
pub(crate) mod reader;
pub(crate) mod writer;
