//! The modules of one folder must not import each other in a circle: then each can be read without those above it.
//!
//! A subfolder counts as one module of the folder that it lies in. An item that a `mod.rs` only re-exports
//! (`pub use`) counts as imported from the module that defines it.

use std::collections::{BTreeMap, BTreeSet};

use super::source::Source;

/// Names from the crate's root to a module or an item.
type Path = Vec<String>;
/// The imports of each module from the others in its folder. A `mod.rs` is the module "mod".
type Imports = BTreeMap<String, BTreeSet<String>>;

/// One cycle for each folder that has any, in every crate.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let mut crates: BTreeMap<&str, BTreeMap<Path, File>> = BTreeMap::new();
    for source in sources {
        if let Some((root, name)) = split_root(&source.path) {
            crates
                .entry(root)
                .or_default()
                .extend([File::new(name, source)]);
        }
    }
    let crates = crates.iter();
    crates
        .flat_map(|(root, files)| check_crate(root, files))
        .collect()
}

/// The root folder of the crate that `path` belongs to, and the rest. A folder of `src/bin` is a crate of its own.
fn split_root(path: &str) -> Option<(&str, &str)> {
    let mut root = path.find("/src/")? + "/src/".len();
    if let Some(program) = path[root..].strip_prefix("bin/") {
        root += "bin/".len() + program.find('/')? + 1;
    }
    Some(path.split_at(root))
}

fn check_crate(root: &str, files: &BTreeMap<Path, File>) -> Vec<String> {
    let mut folders: BTreeMap<Path, Imports> = BTreeMap::new();
    for (importer, file) in files {
        for name in &file.imports {
            let target = definer(files, absolute(files, importer, name));
            let shared = importer.iter().zip(&target).take_while(|(a, b)| a == b);
            let depth = shared.count();
            let member = |path: &Path| path.get(depth).map_or("mod", String::as_str).to_owned();
            let (from, to) = (member(importer), member(&target));
            if from != to {
                let folder = folders.entry(importer[..depth].to_vec()).or_default();
                folder.entry(from).or_default().insert(to);
            }
        }
    }
    let circles = folders.iter().filter_map(|(folder, imports)| {
        let circle = imports.keys().find_map(|start| circle(imports, start))?;
        let (folder, circle) = (folder.join("/"), circle.join(" -> "));
        Some(format!(
            "{root}{folder}: {circle} import each other: move what both need to a module that both can see"
        ))
    });
    circles.collect()
}

/// The parts of a file that matter here.
struct File {
    /// Every path in the code, as it is written there, but for those of a `pub use`.
    imports: BTreeSet<Path>,
    /// Every path that a `pub use` gives out again.
    given_out: Vec<Path>,
}

impl File {
    fn new(name: &str, source: &Source) -> (Path, Self) {
        let name = name.trim_end_matches(".rs");
        let mut module: Path = name.split('/').map(str::to_owned).collect();
        if matches!(name.rsplit('/').next(), Some("mod" | "lib" | "main")) {
            module.pop();
        }
        let mut file = Self {
            imports: BTreeSet::new(),
            given_out: Vec::new(),
        };
        let lines = source.lines.iter().filter(|line| !line.is_test);
        let code: Vec<&str> = lines.map(|line| line.code.as_str()).collect();
        for statement in code.join("\n").split(';') {
            file.read(statement);
        }
        (module, file)
    }

    /// Takes in what ends with a semicolon. A `use` is the last thing in it.
    fn read(&mut self, statement: &str) {
        // Most statements have no import, and most lines no path. `contains` finds that out much faster than a split.
        let split = statement
            .contains("use ")
            .then(|| statement.rsplit_once("use "));
        let (code, tree) = match split.flatten() {
            Some((before, tree)) if is_visibility(before) => (before, tree),
            Some(_) | None => (statement, ""),
        };
        let used = expand(tree);
        let visibility = code.rsplit('\n').next().unwrap_or(code).trim();
        if visibility.starts_with("pub") {
            self.given_out.extend(used);
        } else {
            self.imports.extend(used);
        }
        let ends_path = |char: char| !(char.is_alphanumeric() || matches!(char, '_' | ':' | '$'));
        for line in code.lines().filter(|line| line.contains("::")) {
            let paths = line.split(ends_path).filter(|path| path.contains("::"));
            self.imports.extend(paths.map(names));
        }
    }
}

/// Whether `before` ends where an import may begin: with a line, and perhaps `pub` or `pub(..)` on it.
fn is_visibility(before: &str) -> bool {
    let line = before.rsplit('\n').next().unwrap_or(before).trim();
    line.is_empty() || line == "pub" || (line.starts_with("pub(") && line.ends_with(')'))
}

/// The paths of an import: `a::{b, c::{self, D}}` is `a::b`, `a::c` and `a::c::D`.
fn expand(tree: &str) -> Vec<Path> {
    let tree = tree.trim();
    let Some((before, inside)) = tree.split_once('{') else {
        let path = tree.split(" as ").next().unwrap_or(tree);
        return if path.is_empty() {
            Vec::new()
        } else {
            vec![names(path)]
        };
    };
    let inside = inside.strip_suffix('}').unwrap_or(inside);
    let mut depth = 0_usize;
    let parts = inside.split(|char| {
        match char {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        char == ',' && depth == 0
    });
    let inner = parts.flat_map(expand);
    inner.map(|path| [names(before), path].concat()).collect()
}

fn names(path: &str) -> Path {
    let names = path.split("::").map(str::trim);
    let names = names.filter(|name| !name.is_empty() && *name != "*");
    names.map(str::to_owned).collect()
}

/// `name`, as it is written in the module `from`, from the crate's root on. Names of other crates, and what the
/// module has imported by another line, are the module itself.
fn absolute(files: &BTreeMap<Path, File>, from: &Path, name: &Path) -> Path {
    let first = name.first().map_or("", String::as_str);
    let rest = || name.iter().skip(1).filter(|name| *name != "self").cloned();
    match first {
        "crate" => rest().collect(),
        "self" => from.iter().cloned().chain(rest()).collect(),
        "super" => {
            let up = name.iter().take_while(|name| *name == "super").count();
            let base = from.len().saturating_sub(up);
            let down = name.iter().skip(up).cloned();
            from.iter().take(base).cloned().chain(down).collect()
        }
        _ => {
            let child: Path = from.iter().cloned().chain([first.to_owned()]).collect();
            match files.contains_key(&child) {
                true => child.into_iter().chain(rest()).collect(),
                false => from.clone(),
            }
        }
    }
}

/// The module that defines what stands at `path`.
fn definer(files: &BTreeMap<Path, File>, mut path: Path) -> Path {
    // A name may be given out by one folder after the other, but not for ever.
    for _ in 0..8 {
        let known = (0..=path.len())
            .rev()
            .find(|end| files.contains_key(&path[..*end]));
        let module = path[..known.unwrap_or(0)].to_vec();
        let item = path.get(module.len());
        let given_out = files.get(&module).map_or(&[][..], |file| &file.given_out);
        match given_out
            .iter()
            .find(|name| item.is_some() && name.last() == item)
        {
            Some(name) => path = absolute(files, &module, name),
            None => return module,
        }
    }
    path
}

/// The shortest way from `start` through the imports back to it.
fn circle(imports: &Imports, start: &str) -> Option<Vec<String>> {
    let mut ways = vec![vec![start.to_owned()]];
    let mut seen = BTreeSet::new();
    while !ways.is_empty() {
        let mut longer = Vec::new();
        for way in ways {
            let next = way.last().and_then(|last| imports.get(last));
            for module in next.into_iter().flatten() {
                let way = [way.as_slice(), std::slice::from_ref(module)].concat();
                if module == start {
                    return Some(way);
                }
                if seen.insert(module.clone()) {
                    longer.push(way);
                }
            }
        }
        ways = longer;
    }
    None
}
