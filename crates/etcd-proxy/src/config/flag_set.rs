//! Structs that are filled from flags.

use etcd_cli::{Flag, Kind, ParsedArgs};

/// The name, type, default and help of a flag.
pub(crate) type Definition = (&'static str, Kind, &'static str, &'static str);

/// A struct with one field for each of its flags.
pub(crate) trait FlagSet: Sized {
    fn definitions() -> Vec<Definition>;

    /// Fails if a value is out of range.
    fn read(args: &ParsedArgs) -> Result<Self, String>;

    fn flags() -> Vec<Flag> {
        let flag = |(name, kind, default, help)| Flag::new(name, kind, default, help);
        Self::definitions().into_iter().map(flag).collect()
    }
}

pub(crate) fn uint32(args: &ParsedArgs, name: &str) -> Result<u32, String> {
    let value = args.uint(name);
    u32::try_from(value).map_err(|_| {
        format!("invalid argument \"{value}\" for \"--{name}\" flag: value out of range")
    })
}
