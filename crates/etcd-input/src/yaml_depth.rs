//! Refuses deep YAML before it is parsed. The parser visits all open brackets for each token, and checks the depth only afterwards.

/// The parser itself refuses more than 128 levels. The rest is for unmatched brackets in texts and comments, which count too.
const MAX_DEPTH: usize = 512;

/// Checks how deeply the brackets of YAML or JSON are nested.
///
/// # Errors
/// The reason, with the line.
pub fn check_yaml_depth(text: &str) -> Result<(), String> {
    let (mut depth, mut line) = (0_usize, 1_usize);
    for byte in text.bytes() {
        match byte {
            b'[' | b'{' if depth == MAX_DEPTH => {
                return Err(format!("more than {MAX_DEPTH} brackets are open in line {line}"));
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b'\n' => line += 1,
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_open_brackets_count() {
        assert_eq!(check_yaml_depth(&"- {a: [1]}\n".repeat(10_000)), Ok(()));
        let deep = format!("# ]]\na: {}", "[{".repeat(100_000));
        assert_eq!(
            check_yaml_depth(&deep).unwrap_err(),
            "more than 512 brackets are open in line 2"
        );
    }
}
