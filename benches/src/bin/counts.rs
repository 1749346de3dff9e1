//! Counts instructions, weighs and runs the `odradek` next to this program or in `ODRADEK_RELEASE_BIN`, and
//! compares all with `benches/counts.toml`.
//!
//! ```text
//! counts          compare the binary's weight and single operations; fails where a count has risen by its limit
//! counts whole    compare whole requests; these vary with the machine's other work, so a rise does not fail
//! counts show     count and print, compare nothing
//! counts renew    write what is counted to counts.toml
//! ```
//!
//! `run CASE` and `cpu` are internal subcommands that it runs under valgrind. Callgrind's profiles
//! stay in the folder `callgrind` next to the program, for `callgrind_annotate`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fs, thread};

use odradek_benches::counts::callgrind::{self, CountError};
use odradek_benches::counts::{
    CASES, Case, Comparison, Counts, CountsFile, Tools, Verdict, compare, compare_requests,
    compare_weights, count_requests, run, weigh,
};

type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match args[..] {
        [] => check(),
        ["whole"] => whole(),
        ["show"] => show(),
        ["renew"] => renew(),
        ["run", name] => case(name).map(|case| {
            run(case);
            true
        }),
        ["cpu"] => {
            println!("{}", callgrind::cpu());
            Ok(true)
        }
        _ => Err("usage: counts [whole | show | renew]".into()),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("counts: {error}");
            ExitCode::FAILURE
        }
    }
}

fn case(name: &str) -> Result<&'static Case, Failure> {
    let found = CASES.iter().find(|case| case.name == name);
    found.ok_or_else(|| format!("there is no case {name}").into())
}

fn check() -> Result<bool, Failure> {
    let committed = CountsFile::load(Path::new(FILE))?;
    let tools = callgrind::tools(&env::current_exe()?)?;
    let other_tools = committed.other_tools(&tools);
    let arch =
        |tools: &Tools| tools.get("cpu").and_then(|cpu| cpu.split(' ').next().map(str::to_owned));
    let (there, here) = (arch(&committed.counted_with), arch(&tools));
    if there != here {
        println!("{FILE} was counted on {there:?}, this is {here:?}: nothing is compared");
        return Ok(true);
    }
    let comparisons = compare_exact(&committed, &count_exact()?);
    comparisons.iter().for_each(print);
    let any = |verdict| comparisons.iter().any(|comparison| comparison.verdict() == verdict);
    let same_tools = other_tools.is_empty();
    if !same_tools {
        println!("\ncounted with other tools than {FILE}:");
        other_tools.iter().for_each(|tool| println!("  {tool}"));
    }
    if any(Verdict::Worse) {
        println!("{}", if same_tools { WORSE } else { OTHER_TOOLS });
    }
    if any(Verdict::New) || any(Verdict::Gone) {
        println!("{CASES_CHANGED}");
    }
    if any(Verdict::Better) {
        println!("{BETTER}");
    }
    // The number of dependencies (limit 0 %) does not vary with the compiler or CPU, so a rise always fails.
    Ok(!comparisons.iter().any(|it| it.verdict().fails(same_tools || it.limit_percent == 0)))
}

fn whole() -> Result<bool, Failure> {
    let committed = CountsFile::load(Path::new(FILE))?;
    compare_requests(&committed.per_100_requests, &count_whole()?).iter().for_each(print);
    Ok(true)
}

fn show() -> Result<bool, Failure> {
    let now = count_all()?;
    for (case, count) in now.binary.iter().chain(&now.instructions).chain(&now.per_100_requests) {
        println!("{case:30} {count:>10}");
    }
    Ok(true)
}

fn renew() -> Result<bool, Failure> {
    let now = count_all()?;
    if let Ok(before) = CountsFile::load(Path::new(FILE)) {
        compare_exact(&before, &now).iter().for_each(print);
        compare_requests(&before.per_100_requests, &now.per_100_requests).iter().for_each(print);
    }
    now.store(Path::new(FILE))?;
    Ok(true)
}

fn compare_exact(before: &CountsFile, now: &CountsFile) -> Vec<Comparison> {
    let weights = compare_weights(&before.binary, &now.binary);
    [weights, compare(&before.instructions, &now.instructions)].concat()
}

fn count_all() -> Result<CountsFile, Failure> {
    let exact = count_exact()?;
    Ok(CountsFile { per_100_requests: count_whole()?, ..exact })
}

/// The counts that are the same on a busy machine.
fn count_exact() -> Result<CountsFile, Failure> {
    let program = env::current_exe()?;
    Ok(CountsFile {
        counted_with: callgrind::tools(&program)?,
        binary: weigh(&broker()?)?,
        instructions: count(&program, &profiles()?)?,
        per_100_requests: Counts::new(),
    })
}

fn count_whole() -> Result<Counts, Failure> {
    Ok(count_requests(&broker()?, &profiles()?)?)
}

fn broker() -> Result<PathBuf, Failure> {
    let beside = env::current_exe()?.with_file_name("odradek");
    Ok(env::var_os("ODRADEK_RELEASE_BIN").map_or(beside, PathBuf::from))
}

fn profiles() -> Result<PathBuf, Failure> {
    let profiles = env::current_exe()?.with_file_name("callgrind");
    fs::create_dir_all(&profiles)?;
    Ok(profiles)
}

/// Counts all cases, running one per CPU in parallel.
fn count(program: &Path, profiles: &Path) -> Result<Counts, Failure> {
    let next = AtomicUsize::new(0);
    let counted: Mutex<Result<Counts, CountError>> = Mutex::new(Ok(Counts::new()));
    let work = || {
        while let Some(case) = CASES.get(next.fetch_add(1, Ordering::Relaxed)) {
            let count = callgrind::count(program, case, profiles);
            let mut counted = counted.lock().expect("nobody panics with it");
            match (&mut *counted, count) {
                (Ok(counts), Ok(count)) => drop(counts.insert(case.name.to_owned(), count)),
                (Ok(_), Err(error)) => *counted = Err(error),
                (Err(_), _) => return,
            }
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    Ok(counted.into_inner().expect("nobody panicked with it")?)
}

fn print(comparison: &Comparison) {
    let number = |count: Option<u64>| count.map_or_else(|| "-".to_owned(), |n| n.to_string());
    let percent = comparison.percent().map_or_else(String::new, |p| format!("{p:+.1} %"));
    let mark = match comparison.verdict() {
        Verdict::Same => "",
        Verdict::Better => "better",
        Verdict::Worse => "WORSE",
        Verdict::New => "NEW",
        Verdict::Gone => "GONE",
    };
    let (before, now) = (number(comparison.committed), number(comparison.counted));
    println!("{:30} {before:>10} {now:>10} {percent:>9} {mark}", comparison.case);
}

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/counts.toml");

const WORSE: &str = "
A count has risen by its limit, which benches/README.md lists. If that is what the change is worth,
renew the counts (`counts renew`) and say why in the commit that holds them.";

const OTHER_TOOLS: &str = "
A count has risen by its limit, but that may come from the tools: count the tree without the change
with the tools of here. If its counts are as high, renew them (`counts renew`) in a commit of their
own; if not, the change is the cause.";

const CASES_CHANGED: &str = "
The cases are not those of counts.toml: renew it (`counts renew`).";

const BETTER: &str = "
A count has fallen: renew the counts (`counts renew`), so that it stays so.";
