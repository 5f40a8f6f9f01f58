//! Runs a small table of shell scripts in a repository of its own.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::area::Area;
use super::part::Part;
use super::record::Record;
use super::session::Session;
use super::shared_target::take_over;
use super::sources::Sources;
use crate::subprocess::run_checked;

/// Notes its name, makes new files each time, and then runs the script of its name in the target directory.
const SCRIPT: &str = r#"
echo $1 >> $2/ran
echo output of $1
case $1 in
programs) wc -l < $2/all > $2/programs ;;
packages) rm -r $2/dist; mkdir $2/dist; echo sum of $(cat $2/programs) > $2/dist/SHA256SUMS ;;
esac
echo $1 >> $2/all
[ ! -e $2/$1.sh ] || . $2/$1.sh
"#;
const ALL: &str = "lint programs packages scenario long";
const PRODUCT: &str = "crates/a/src/lib.rs";
const PAGE: &str = "deploy/manual/guide.md";

struct Repository {
    directory: TempDir,
    parts: Vec<Part>,
}

impl Repository {
    fn new() -> Repository {
        let part = |name, areas| Part::new(name, &format!("sh part.sh {name} $TARGET"), areas);
        let parts = vec![
            part("lint", &Area::ALL),
            part("programs", &[]).makes("$TARGET/programs"),
            part("packages", &Area::ALL).needs("programs").makes("$TARGET/dist"),
            part("scenario", &[Area::Manual]).needs("programs"),
            part("long", &[Area::Tools]),
        ];
        let repository = Repository { directory: tempfile::tempdir().unwrap(), parts };
        repository.shell(&format!(
            "git init -q; git config user.name a; git config user.email a@example.com
             mkdir -p target crates/a/src deploy/manual; echo /target > .gitignore
             touch target/all {PRODUCT} {PAGE}"
        ));
        fs::write(repository.directory.path().join("part.sh"), SCRIPT).unwrap();
        repository.commit("README.md");
        repository
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell.current_dir(self.directory.path()).env("GIT_CONFIG_GLOBAL", "/dev/null");
        run_checked(shell.args(["-ec", script])).unwrap();
    }

    fn commit(&self, changed: &str) {
        self.shell(&format!("echo more >> {changed}; git add .; git commit -qm change"));
    }

    fn target(&self) -> PathBuf {
        self.directory.path().join("target")
    }

    fn let_run(&self, part: &str, script: &str) {
        fs::write(self.target().join(format!("{part}.sh")), script).unwrap();
    }

    /// Returns the parts that have run, and the error.
    fn release(&self, starts: &[String]) -> (String, Option<String>) {
        fs::write(self.target().join("ran"), "").unwrap();
        let sources = Sources::read(self.directory.path()).unwrap();
        let result =
            Session::open(&self.target(), &sources, &self.parts).and_then(|it| it.run(starts));
        let ran = fs::read_to_string(self.target().join("ran")).unwrap();
        (ran.trim().replace('\n', " "), result.err().map(|error| error.to_string()))
    }

    #[track_caller]
    fn passes_with(&self, expected: &str) {
        assert_eq!(self.release(&[]), (expected.to_owned(), None));
        assert!(self.report().contains(" has passed."), "{}", self.report());
    }

    /// Returns the error.
    #[track_caller]
    fn fails_with(&self, expected: &str) -> String {
        let (ran, error) = self.release(&[]);
        assert_eq!(ran, expected);
        error.unwrap()
    }

    /// With single spaces.
    fn report(&self) -> String {
        let text = fs::read_to_string(self.target().join("dist/REPORT")).unwrap();
        Vec::from_iter(text.split_whitespace()).join(" ")
    }

    #[track_caller]
    fn assert_reports(&self, text: &str) {
        assert!(self.report().contains(text), "{}", self.report());
    }
}

#[test]
fn a_change_repeats_the_parts_that_read_it() {
    let repository = Repository::new();
    repository.passes_with(ALL);
    let first = Sources::read(repository.directory.path()).unwrap().commit;
    repository.assert_reports(&format!("Commit {first} has passed. Parts: 0 failed, 0 not run, 5"));
    repository.assert_reports("only for these packages: sum of 1");
    repository.passes_with("");
    repository.commit("README.md");
    repository.passes_with("lint packages");
    repository.assert_reports(&format!("001-programs.log; at {first:.8}"));
    repository.commit(PAGE);
    repository.passes_with("lint packages scenario");
    repository.commit(PRODUCT);
    repository.passes_with(ALL);
    repository.commit("unknown");
    repository.passes_with(ALL);
}

#[test]
fn a_changed_command_or_a_new_part_runs() {
    let mut repository = Repository::new();
    repository.passes_with(ALL);
    repository.parts[4].line += " more";
    repository.parts.push(Part::new("new", "sh part.sh new $TARGET", &[]));
    repository.passes_with("long new");
}

#[test]
fn a_failure_stops_only_the_parts_that_need_it() {
    let repository = Repository::new();
    repository.let_run("programs", "exit 3");
    repository.fails_with("lint programs long");
    repository.assert_reports("has NOT passed. Parts: 1 failed, 2 not run, 2 passed");
    repository.assert_reports("failed programs exit status: 3");
    repository.assert_reports("not run scenario it needs programs");
    repository.assert_reports("001-programs.log");
    let log = repository.target().join("release-check/logs/001-programs.log");
    assert!(fs::read_to_string(log).unwrap().ends_with("output of programs\n"));
}

#[test]
fn a_failed_part_comes_first_and_a_pass_by_chance_is_reported() {
    let repository = Repository::new();
    repository.let_run("long", "false");
    repository.fails_with(ALL);
    repository.commit(PAGE);
    repository.let_run("long", "");
    repository.passes_with("long lint packages scenario");
    repository.assert_reports("FAILED BEFORE on the same inputs, in 004-long.log");
}

#[test]
fn what_the_machine_cannot_run_has_not_passed_and_comes_last() {
    let mut repository = Repository::new();
    repository.let_run("lint", "echo a linter >> $XTASK_LEFT_OUT");
    repository.let_run("scenario", "exit 77");
    repository.parts[4].lacks = Some("loop devices".to_owned());
    repository.fails_with("lint programs packages scenario");
    repository.assert_reports("not run lint left out: a linter;");
    repository.assert_reports("not run scenario left out: all;");
    repository.assert_reports("not run long it needs loop devices");
    repository.parts[4].lacks = None;
    repository.let_run("lint", "echo a linter >> $XTASK_LEFT_OUT; false");
    repository.fails_with("long lint scenario");
    repository.assert_reports("failed lint");
}

#[test]
fn a_stop_leaves_a_report_and_loses_only_the_running_part() {
    let repository = Repository::new();
    repository.let_run("scenario", "mkdir stopped; cp -a target/* stopped; mv stopped target");
    repository.passes_with(ALL);
    repository.shell("mv target/stopped .; rm -r target; mv stopped target");
    repository.assert_reports("has NOT passed");
    repository.assert_reports("not run scenario it was stopped");
    repository.passes_with("scenario long");
}

#[test]
fn replaced_programs_or_packages_are_made_and_checked_again() {
    let repository = Repository::new();
    repository.passes_with(ALL);
    repository.shell("touch target/dist/other.deb");
    repository.passes_with("packages");
    repository.shell("echo other > target/programs");
    repository.passes_with("programs packages scenario");
    repository.commit("README.md");
    repository.let_run("long", "echo other > target/dist/SHA256SUMS");
    repository.shell("mkdir xtask");
    repository.commit("xtask/new");
    repository.fails_with("lint packages long");
    repository.assert_reports("not run packages the files that it made have changed");
    repository.assert_reports("No package in this directory belongs to this report");
}

#[test]
fn a_part_that_makes_nothing_has_failed() {
    let repository = Repository::new();
    repository.let_run("programs", "rm target/programs");
    repository.fails_with("lint programs long");
    repository.assert_reports("failed programs it has not made");
}

#[test]
fn a_pass_does_not_count_if_its_inputs_were_touched_meanwhile() {
    for (script, ran) in [
        (format!("touch -d yesterday {PAGE}"), ALL),
        ("touch deploy/manual/new".to_owned(), "lint programs packages scenario"),
        ("echo other > target/programs".to_owned(), "lint programs packages scenario long"),
    ] {
        let repository = Repository::new();
        repository.let_run("scenario", &script);
        repository.fails_with(ran);
        let record = Record::open(&repository.target()).unwrap();
        let outcome = format!("{:?}", record.of("scenario").next().unwrap().outcome);
        assert!(outcome.contains("has changed while it ran"), "{script}: {outcome}");
    }
}

#[test]
fn a_commit_of_other_files_ends_the_run_but_keeps_the_pass() {
    let repository = Repository::new();
    repository.let_run("programs", "echo more >> README.md; git commit -qam change");
    assert!(repository.fails_with("lint programs").contains("the commit has changed"));
    repository.passes_with("lint packages scenario long");
}

#[test]
fn changes_that_are_not_committed_are_refused() {
    for change in [
        "echo more >> README.md",
        "echo more >> README.md; git add .",
        "git config status.showUntrackedFiles no; touch crates/README.md",
        "git update-index --assume-unchanged README.md; echo more >> README.md",
    ] {
        let repository = Repository::new();
        repository.shell(change);
        let error = repository.fails_with("");
        assert!(error.contains("Commit or remove") && error.ends_with("README.md"), "{error}");
    }
}

#[test]
fn chosen_parts_run_with_what_they_need_and_are_not_the_whole() {
    let repository = Repository::new();
    let (ran, error) = repository.release(&["pack".to_owned()]);
    assert_eq!(ran, "programs packages");
    assert!(error.unwrap().contains("has NOT passed"));
    let (_, error) = repository.release(&["typo".to_owned()]);
    assert!(error.unwrap().starts_with("no part's name starts with typo"));
}

#[test]
fn a_second_run_or_a_damaged_record_is_refused() {
    let repository = Repository::new();
    let first = Record::open(&repository.target()).unwrap();
    assert!(repository.fails_with("").contains("another `release` is running"));
    drop(first);
    repository.shell("echo [ > target/release-check/record.json");
    assert!(repository.fails_with("").contains("to start anew"));
}

#[test]
fn the_build_of_another_checkout_is_made_stale_once() {
    let repository = Repository::new();
    repository.shell(&format!("touch -d '2 days ago' {PRODUCT}; touch -d yesterday target/built"));
    let sources = Sources::read(repository.directory.path()).unwrap();
    assert!(!take_over(&repository.target(), &sources).unwrap());
    repository.shell("echo /elsewhere > target/last-checkout");
    assert!(take_over(&repository.target(), &sources).unwrap());
    repository.shell(&format!("test {PRODUCT} -nt target/built"));
    assert!(!take_over(&repository.target(), &sources).unwrap());
}
