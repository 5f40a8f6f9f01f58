//! The parts of a release: the quick ones first, and each after those that it needs.

use std::collections::BTreeSet;

use anyhow::Result;

use super::area::Area::{self, CrateTests, Deploy, DeployChecks, Harness, Manual, Notes, Tools};
use super::part::{Part, TARGET};
use super::record::DIRECTORY;
use super::session::PACKAGES;
use super::sources::Sources;
use crate::deploy_check::scenarios;
use crate::dist::KEPT_PROGRAMS;
use crate::test_all::checks;

/// The part that builds the programs. Their profile differs from build to build, so they are built only once.
const PROGRAMS: &str = "programs";
/// In a part's line, this stands for the server that is packaged. Its tools are beside it.
const SERVER: &str = "$SERVER";
/// The longest scenario, and its variables for a run of two hours.
const ENDURANCE: (&str, &str) = ("endurance", "ETCD_TEST_ROUNDS=60 ");
/// The starts of the names of all tests that are in no suite.
const PACKAGE_TESTS: [&str; 2] = ["etcd", "xtask"];
/// A suite that mentions one of these preloads a library, which the static programs would ignore.
const PRELOADING: [&str; 6] =
    ["preload", "PRELOAD", "StalledDisk", "BadSector", "etcd_tests::hosts", "etcd_tests::torture"];

/// `lacks` is what this machine lacks for the faults of the torture run.
pub(super) fn parts(sources: &Sources, lacks: Option<&str>) -> Result<Vec<Part>> {
    let all = &Area::ALL;
    let all_but_notes = &Vec::from_iter(Area::ALL.into_iter().filter(|area| *area != Notes));
    let check = |name, areas| xtask(name, &format!("test --check={name}"), areas);
    let with_faults = |name: &str, line: &str, areas: &[Area]| Part {
        lacks: lacks.map(str::to_owned),
        ..xtask(name, line, areas)
    };
    let (harness, work) = (&[Tools, Harness], format!("{TARGET}/{DIRECTORY}"));
    let programs = format!("{TARGET}/{KEPT_PROGRAMS}");
    let (slow_checks, checks): (Vec<_>, _) =
        checks::names().into_iter().partition(|name| checks::is_slow(name));
    let (endurance, scenarios): (Vec<_>, _) =
        scenarios(sources)?.into_iter().partition(|part| part.name.ends_with(ENDURANCE.0));
    let mut coverage =
        xtask("coverage", &format!("deploy-check --check-coverage={work}/covered"), all);
    coverage.needs.extend(scenarios.iter().chain(&endurance).map(|part| part.name.clone()));

    let mut parts = Vec::from_iter(checks.into_iter().map(|name| check(name, all)));
    parts.extend([
        xtask("chart", "deploy-check --render --check", &[Tools, DeployChecks, Deploy]),
        xtask("codegen", "codegen --check", all),
        xtask("unit-tests", &format!("test --full {}", PACKAGE_TESTS.join(" ")), all_but_notes),
        xtask(PROGRAMS, "dist --only-programs", &[]).makes(&programs),
        xtask(PACKAGES, &format!("dist --programs={programs}/*"), all)
            .needs(PROGRAMS)
            .makes(&format!("{TARGET}/dist")),
        xtask("deploy-check", "deploy-check --without-image --server=$SERVER", all),
        xtask("dist-check", "dist-check", all).needs(PACKAGES),
    ]);
    parts.extend(suites(sources)?);
    parts.extend([
        // The faults of the clock need a preloaded library, and so do two of the hosts.
        with_faults("torture:dev", "torture", &[Tools, Harness, CrateTests]),
        with_faults("torture:packaged", "ETCD_SERVER=$SERVER torture --rounds=1", harness),
        with_faults("sweep:hosts", "sweep --only=host:", harness),
        xtask("parity", "ETCD_SERVER=$SERVER parity", harness),
    ]);
    parts.extend(scenarios);
    parts.extend(["python", "rust", "kubernetes", "robustness"].map(|name| {
        xtask(&format!("suite:{name}"), &format!("suites --only={name} --server=$SERVER"), &[Tools])
    }));
    parts.extend([
        with_faults("sweep:slow", "ETCD_SERVER=$SERVER sweep --only=slow:", harness),
        with_faults("sweep:routines", "ETCD_SERVER=$SERVER sweep --only=routine", harness),
        Part::new(
            "large-models",
            "ETCD_TEST_LARGE_MODELS=1 cargo test --profile=trial --package=etcd-raft --lib model",
            &[Tools, CrateTests],
        ),
    ]);
    parts.extend(slow_checks.into_iter().map(|name| check(name, all_but_notes)));
    parts.push(with_faults("upgrade", "ETCD_SERVER=$SERVER upgrade", harness));
    parts.push(xtask("compatibility", "compatibility", &[Tools, CrateTests]));
    parts.extend(["bookworm", "trixie"].map(|name| {
        xtask(&format!("readme:{name}"), &format!("readme-check --suite={name}"), all_but_notes)
    }));
    parts.extend(endurance.into_iter().chain([coverage]));
    Ok(parts)
}

/// A part that runs xtask. The line has variables, and then xtask's arguments.
fn xtask(name: &str, line: &str, areas: &[Area]) -> Part {
    let mut words = Vec::from_iter(line.split(' '));
    let variables = words.iter().take_while(|word| word.contains('=')).count();
    words.insert(variables, "cargo xtask");
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let server = format!("{TARGET}/{KEPT_PROGRAMS}/{architecture}/etcd-server");
    let part = Part::new(name, &words.join(" ").replace(SERVER, &server), areas);
    if line.contains(SERVER) { part.needs(PROGRAMS) } else { part }
}

/// A part for each suite of tests on clusters. It reads the suites that it imports, and the pages that those name.
fn suites(sources: &Sources) -> Result<Vec<Part>> {
    let files = sources.files.iter().filter(|file| file.area == Area::Suites);
    let names = files.filter_map(|file| file.path.split(['/', '.']).nth(2));
    let names = BTreeSet::from_iter(names);
    let starts = |name: &str| [format!("tests/tests/{name}.rs"), format!("tests/tests/{name}/")];
    let mut parts = Vec::new();
    for name in &names {
        let (mut pending, mut seen) = (vec![*name], BTreeSet::from([*name]));
        let (mut paths, mut text) = (Vec::new(), String::new());
        while let Some(suite) = pending.pop() {
            let own = starts(suite);
            text += &sources.text(|file| own.iter().any(|start| file.path.starts_with(start)))?;
            paths.extend(own);
            let imports =
                |it: &str| text.contains("crate::{") || text.contains(&format!("crate::{it}"));
            pending.extend(names.iter().filter(|it| imports(it) && seen.insert(**it)));
        }
        paths.extend(pages(sources, |page| text.contains(&format!("{page}.md"))));
        let is_preloading = PRELOADING.iter().any(|word| text.contains(word));
        let server = if is_preloading { "" } else { "ETCD_SERVER=$SERVER " };
        let mut areas = vec![Tools, Harness];
        areas.extend(text.contains("deploy").then_some(Deploy));
        let line = format!("{server}test --full {name}::");
        parts.push(Part { paths, ..xtask(&format!("test:{name}"), &line, &areas) });
    }
    Ok(parts)
}

/// A part for each deployment scenario. It reads the pages that it or a shared script mentions.
fn scenarios(sources: &Sources) -> Result<Vec<Part>> {
    let shared =
        sources.text(|file| file.area == DeployChecks && file.path.starts_with("tests/"))?;
    let shared = pages(sources, |page| shared.contains(page));
    let part = |name: &String| {
        let path = format!("tests/deploy/scenarios/{name}.sh");
        let text = sources.text(|file| file.path == path)?;
        let mut paths = [pages(sources, |page| text.contains(page)), shared.clone()].concat();
        paths.push(if text.contains("scenarios/") { "tests/deploy/".to_owned() } else { path });
        let covered = format!("{TARGET}/{DIRECTORY}/covered/{name}");
        // A container engine would build other programs.
        let line = format!(
            "{}deploy-check --control-plane --without-image --server=$SERVER --scenario={name} \
             --save-coverage={covered}",
            if name == ENDURANCE.0 { ENDURANCE.1 } else { "" }
        );
        let part = xtask(&format!("scenario:{name}"), &line, &[Tools, DeployChecks, Deploy]);
        Ok(Part { paths, ..part.makes(&covered) })
    };
    scenarios::names(&sources.root)?.iter().map(part).collect()
}

/// Returns the paths of the manual's files whose names, without the extension, are mentioned.
fn pages(sources: &Sources, is_mentioned: impl Fn(&str) -> bool) -> Vec<String> {
    let paths = sources.files.iter().filter(|file| file.area == Manual).map(|file| &file.path);
    paths.filter(|path| path.split(['/', '.']).nth(2).is_some_and(&is_mentioned)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::{Parser, ValueEnum};

    use super::*;
    use crate::release::execution;
    use crate::suites::Suite;

    fn root() -> &'static Path {
        Path::new("..")
    }

    fn table() -> Vec<Part> {
        parts(&Sources::of_working_tree(root()), None).unwrap()
    }

    fn find<'a>(parts: &'a [Part], name: &str) -> &'a Part {
        parts.iter().find(|part| part.name == name).expect(name)
    }

    #[test]
    fn each_command_of_xtask_parses() {
        let target = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(target.path().join(KEPT_PROGRAMS).join("amd64")).unwrap();
        for part in table().iter().filter(|part| part.name != "large-models") {
            let words = execution::words(&part.line, target.path()).unwrap();
            let words = Vec::from_iter(words.iter().skip_while(|word| word.contains('=')));
            assert_eq!(words[..2], ["cargo", "xtask"]);
            assert!(!words.iter().any(|word| word.contains('$')), "{words:?}");
            if let Err(error) = crate::Arguments::try_parse_from(&words[1..]) {
                panic!("{}: {error}", part.line);
            }
        }
    }

    /// Cargo also succeeds if no test has that name.
    #[test]
    fn the_large_models_exist() {
        let file = root().join("crates/etcd-raft/src/recovery/model_tests.rs");
        assert!(std::fs::read_to_string(file).unwrap().contains(r#""ETCD_TEST_LARGE_MODELS""#));
    }

    #[test]
    fn names_are_unique_and_a_part_needs_only_earlier_ones_that_make_something() {
        let parts = table();
        for (index, part) in parts.iter().enumerate() {
            assert!(parts[..index].iter().all(|it| it.name != part.name), "{}", part.name);
            assert!(part.needs.iter().all(|need| find(&parts[..index], need).makes.is_some()));
        }
    }

    #[test]
    fn each_test_and_each_outside_suite_is_in_a_part() {
        let parts = table();
        let main = std::fs::read_to_string(root().join("tests/tests/main.rs")).unwrap();
        let modules = main.lines().filter(|line| !line.is_empty() && !line.starts_with("//"));
        let names = modules.map(|line| line.replace("mod ", "test:").replace(';', ""));
        let suites = parts.iter().map(|it| it.name.clone()).filter(|it| it.starts_with("test:"));
        assert_eq!(BTreeSet::from_iter(names), BTreeSet::from_iter(suites));
        for package in crate::cargo::workspace(root()).unwrap().packages {
            assert!(
                PACKAGE_TESTS.iter().any(|it| package.name.starts_with(it)),
                "{}",
                package.name
            );
        }
        for suite in Suite::value_variants() {
            find(&parts, &format!("suite:{}", suite.to_possible_value().unwrap().get_name()));
        }
    }

    #[test]
    fn checks_take_the_packaged_programs_unless_they_preload_a_library() {
        let parts = table();
        let is_packaged = |name| find(&parts, name).needs == [PROGRAMS];
        let packaged = ["test:processors", "scenario:endurance", "suite:rust", "upgrade"];
        assert_eq!(packaged.map(is_packaged), [true; 4]);
        assert_eq!(["test:hosts", "test:torture", "test:in_place"].map(is_packaged), [false; 3]);
        assert!(find(&parts, "scenario:endurance").line.starts_with("ETCD_TEST_ROUNDS=60 cargo"));
    }

    #[test]
    fn a_page_or_a_test_is_read_by_few_parts_and_the_product_by_all() {
        let parts = table();
        let reads = |name, path| find(&parts, name).reads(path, Area::of(path));
        for (path, reader, other) in [
            ("README.md", "readme:trixie", "scenario:endurance"),
            ("deploy/CHANGELOG.md", PACKAGES, "readme:trixie"),
            ("deploy/manual/performance.md", "scenario:hosts", "scenario:endurance"),
            ("deploy/manual/security.md", "test:auth_attacks", "test:leases"),
            ("deploy/debian/postrm", "test:moving", "test:leases"),
            ("deploy/helm/values.yaml", "scenario:pods", "upgrade"),
            ("tests/deploy/scenarios/pods.sh", "scenario:pods", "scenario:helm"),
            ("tests/tests/moving/kills.rs", "test:in_place", "test:leases"),
        ] {
            assert!(reads(reader, path) && !reads(other, path) && !reads(PROGRAMS, path), "{path}");
        }
        assert!(parts.iter().all(|part| reads(&part.name, "crates/etcd-raft/src/lib.rs")));
    }
}
