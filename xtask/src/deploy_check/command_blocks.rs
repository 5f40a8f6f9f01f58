//! Extracts the blocks of shell commands from a Markdown page.

use std::collections::BTreeMap;

/// Returns the `sh` blocks, and the commands of the `console` blocks. The second one under the
/// heading "A lost volume" has the name `a-lost-volume-2`.
pub(crate) fn extract(page: &str) -> BTreeMap<String, String> {
    let mut blocks = BTreeMap::new();
    let mut counts = BTreeMap::new();
    let mut heading = String::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            let words = line.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
            heading = words.collect::<Vec<_>>().join("-").to_lowercase();
        } else if let Some(language) = line.trim_start().strip_prefix("```") {
            // A block in a list is indented. The reader does not see that, and it would break a here-document.
            let indentation = &line[..line.len() - line.trim_start().len()];
            let block = lines.by_ref().take_while(|line| line.trim() != "```");
            let block = block.map(|line| line.strip_prefix(indentation).unwrap_or(line));
            let commands = commands(language, block);
            if !commands.is_empty() {
                let count = counts.entry(heading.clone()).or_insert(0);
                *count += 1;
                blocks.insert(format!("{heading}-{count}"), commands);
            }
        }
    }
    blocks
}

fn commands<'a>(language: &str, lines: impl Iterator<Item = &'a str>) -> String {
    let mut commands = String::new();
    for line in lines {
        let command = match language {
            "sh" | "bash" => Some(line),
            "console" if commands.ends_with("\\\n") => Some(line),
            "console" => line.trim_start().strip_prefix("$ "),
            _ => None,
        };
        if let Some(command) = command {
            commands.extend([command, "\n"]);
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn blocks_are_named_by_heading_and_have_no_output() {
        let page = "## A b\n```sh\n# comment\none\n```\n```yaml\n# no: heading\n```\n\
                    ```console\n$ two \\\n  more\noutput\n```\n";
        expect![[r##"{"a-b-1": "# comment\none\n", "a-b-2": "two \\\n  more\n"}"##]]
            .assert_eq(&format!("{:?}", extract(page)));
    }

    #[test]
    fn a_block_in_a_list_loses_only_the_indentation_of_the_list() {
        let page = "# A\n1. Run:\n   ```sh\n   cat <<END\n     a\n\n   END\n   ```\n";
        assert_eq!(extract(page)["a-1"], "cat <<END\n  a\n\nEND\n");
    }
}
