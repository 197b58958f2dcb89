//! Checks the package layer: every shipped program has its libraries, every kernel module its firmware, every user and
//! group a fixed number, and Python's byte code is reproducible.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::firmware;
use super::kernel::Kernel;
use super::key::Key;
use super::libraries;
use super::packages::Packages;
use super::place::{self, Place};
use super::tools::Tools;
use crate::exec;
use crate::progress::Progress;

/// Runs all checks on the package layer with the agent over it. They are skipped if they passed before with the same
/// inputs.
pub(crate) fn run(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    packages: &Packages,
    agent: &Path,
) -> Result<()> {
    let key = Key::new("checks 3").text(&packages.key).tree(agent)?;
    let key = key.text(&firmware_waivers(place, packages)?);
    let key = packages.key_on_top(key.text(&place.list(packages.debian, "library-waivers")?));
    let passed = place.keyed("checked", &key);
    if passed.exists() {
        progress.kept("checks");
        return Ok(());
    }
    progress.step("checks: firmware, libraries, users, byte code");
    let modules = Module::all(tools, &packages.root)?;
    let mut faults = missing_firmware(place, packages, &modules)?;
    faults.extend(broken_modules(&modules));
    faults.extend(missing_libraries(place, packages, agent)?);
    faults.extend(unnumbered_users(packages)?);
    faults.extend(chance_byte_code(&packages.root)?);
    if !faults.is_empty() {
        bail!("the package layer has faults:\n  {}", faults.join("\n  "));
    }
    place::write(&passed, "")?;
    place.forget_others("checked", &key)
}

/// The fields of a kernel module that `modinfo` prints.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Module {
    /// Name of the module, with underscores as the kernel writes it.
    pub(super) name: String,
    /// The firmware files that the module may request.
    pub(super) firmware: Vec<String>,
    /// The modules whose symbols this module uses.
    pub(super) depends: Vec<String>,
    /// Names or aliases of the modules that are loaded with this one, or that it loads itself.
    pub(super) soft: Vec<String>,
    /// Its other names, with underscores.
    pub(super) aliases: Vec<String>,
}

impl Module {
    /// All modules of the package layer.
    pub(super) fn all(tools: &Tools, layer: &Path) -> Result<Vec<Self>> {
        let mut command = tools.command("modinfo");
        command.arg("-0").args(kernel_modules(layer)?);
        Ok(parse_modinfo(&exec::output(&mut command)?))
    }
}

/// Parses the output of `modinfo -0` for many modules. Fields end in NUL. Each module begins with its file name, the
/// only field with a colon instead of an equals sign.
pub(super) fn parse_modinfo(text: &str) -> Vec<Module> {
    let mut modules: Vec<Module> = Vec::new();
    for (key, value) in text.split('\0').filter_map(|field| field.split_once([':', '='])) {
        if key == "filename" {
            let file = value.trim().rsplit('/').next().unwrap_or_default();
            let name = file.split('.').next().unwrap_or_default().replace('-', "_");
            modules.push(Module { name, ..Module::default() });
        }
        let Some(module) = modules.last_mut() else { continue };
        match key {
            "firmware" => module.firmware.push(value.to_owned()),
            "depends" => module.depends.extend(
                value.split(',').filter(|name| !name.is_empty()).map(|name| name.replace('-', "_")),
            ),
            "softdep" | "weakdep" => {
                let names = value.split_whitespace().filter(|word| !word.ends_with(':'));
                module.soft.extend(names.map(|name| name.replace('-', "_")));
            }
            "alias" => module.aliases.push(value.replace('-', "_")),
            _ => {}
        }
    }
    modules
}

/// Lists the modules that cannot be loaded because a module that they depend on was removed from the image. On a node
/// this would only show when the module is needed.
fn broken_modules(modules: &[Module]) -> Vec<String> {
    let names: BTreeSet<_> = modules.iter().map(|module| &module.name).collect();
    let lost = modules.iter().flat_map(|module| {
        let lost = module.depends.iter().filter(|name| !names.contains(name));
        lost.map(|name| (name, &module.name))
    });
    lost.map(|(name, user)| {
        format!("kernel module {user} needs {name}, which overlays/packages/drop-modules removes")
    })
    .collect()
}

/// The waivers for the kernel of this layer.
fn firmware_waivers(place: &Place, packages: &Packages) -> Result<String> {
    let mut waivers = place.list(packages.debian, "firmware-waivers")?;
    if packages.kernel == Kernel::Backports {
        waivers.push_str(&place.list(packages.debian, "backports/firmware-waivers")?);
    }
    Ok(waivers)
}

fn missing_firmware(place: &Place, packages: &Packages, modules: &[Module]) -> Result<Vec<String>> {
    let wanted: Vec<_> = modules
        .iter()
        .flat_map(|module| module.firmware.iter().map(|f| (module.name.clone(), f.clone())))
        .collect();
    let files = files_below(&packages.root.join("usr/lib/firmware"))?;
    let waivers = firmware_waivers(place, packages)?;
    let report = firmware::check(&wanted, &files, &waivers).map_err(anyhow::Error::msg)?;
    let missing = report.missing.iter().map(|m| {
        format!(
            "firmware {} is missing, which these kernel modules load: {}; add its package, or a line with the reason to \
             overlays/firmware-waivers",
            m.firmware,
            m.modules.join(", ")
        )
    });
    // The kernel of the backports has lost some drivers that the other one still needs a waiver for.
    let unused = report.unused_waivers.iter().filter(|_| packages.kernel == Kernel::Stable);
    let unused = unused.map(|line| {
        format!("overlays/firmware-waivers: remove this line, which is no longer needed: {line}")
    });
    Ok(missing.chain(unused).collect())
}

fn kernel_modules(root: &Path) -> Result<Vec<PathBuf>> {
    let folder = root.join("usr/lib/modules");
    let modules: Vec<_> = files_below(&folder)?
        .iter()
        .map(|file| folder.join(file))
        .filter(|path| path.extension().is_some_and(|extension| extension == "ko"))
        .collect();
    if modules.is_empty() {
        bail!("there are no kernel modules in the package layer");
    }
    Ok(modules)
}

/// Lists all files and links below a folder, as paths relative to it.
pub(crate) fn files_below(folder: &Path) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    let mut open = vec![folder.to_owned()];
    while let Some(here) = open.pop() {
        for entry in
            fs::read_dir(&here).with_context(|| format!("cannot read {}", here.display()))?
        {
            let path = entry?.path();
            if path.is_dir() && !path.is_symlink() {
                open.push(path);
            } else if let Some(name) = path.strip_prefix(folder).ok().and_then(Path::to_str) {
                found.insert(name.to_owned());
            }
        }
    }
    Ok(found)
}

fn missing_libraries(place: &Place, packages: &Packages, agent: &Path) -> Result<Vec<String>> {
    let waivers = place.list(packages.debian, "library-waivers")?;
    libraries::check(&[&packages.root, agent], &waivers)
}

/// Lists users and groups whose numbers were assigned by a package's script. The next build could give them other
/// numbers.
fn unnumbered_users(packages: &Packages) -> Result<Vec<String>> {
    let mut faults = Vec::new();
    for (file, what) in [("passwd", "user"), ("group", "group")] {
        let read = |root: &Path| {
            let path = root.join("etc").join(file);
            fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
        };
        let ours = numbers(&read(&packages.skeleton)?);
        for (name, number) in numbers(&read(&packages.root)?) {
            match ours.get(&name) {
                Some(ours) if *ours == number => {}
                Some(ours) => faults.push(format!("{what} {name} has the number {number} instead of {ours}")),
                None => faults.push(format!(
                    "{what} {name} has no fixed number: add it with {number} to overlays/packages/users or to the \
                     sysusers.d of --site"
                )),
            }
        }
    }
    Ok(faults)
}

/// Lists byte code that `overlays/packages/byte-code` did not write. Another build of the same sources may give
/// different bytes.
fn chance_byte_code(root: &Path) -> Result<Vec<String>> {
    let files = files_below(&root.join("usr"))?;
    let mut faults = Vec::new();
    for file in files.iter().filter(|file| is_byte_code(file)) {
        let path = root.join("usr").join(file);
        let content = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        if !is_reproducible(&content) {
            faults.push(format!(
                "/usr/{file} may differ in the next build: it was not compiled by overlays/packages/byte-code"
            ));
        }
    }
    Ok(faults)
}

fn is_byte_code(file: &str) -> bool {
    Path::new(file).extension().is_some_and(|ending| ending == "pyc")
}

/// Whether compiled Python code is reproducible: it has an unchecked hash of its source (PEP 552: magic, flags, hash),
/// and no references between its objects, which `marshal` marks in the highest bit of an object's type. The first
/// object is the module's code.
fn is_reproducible(pyc: &[u8]) -> bool {
    pyc.get(4..8) == Some(&[1, 0, 0, 0]) && pyc.get(16) == Some(&b'c')
}

/// Reads the names and numbers in a passwd or group file.
fn numbers(text: &str) -> BTreeMap<String, String> {
    let fields = text.lines().map(|line| line.split(':').collect::<Vec<_>>());
    fields
        .filter_map(|fields| match fields[..] {
            [name, _, number, ..] => Some((name.to_owned(), number.to_owned())),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modinfo_output_is_split_into_modules() {
        let text = "filename:       /m/a.ko\0firmware=x/y.bin\0alias=pci:v1*\0depends=c-d,b\0\
                    filename:       /m/b.ko\0depends=\0filename:       /m/c-d.ko\0firmware=z\0";
        let modules = parse_modinfo(text);
        let names: Vec<_> = modules.iter().map(|module| &*module.name).collect();
        assert_eq!(names, ["a", "b", "c_d"]);
        assert_eq!(modules[0].firmware, ["x/y.bin"]);
        assert_eq!(modules[0].depends, ["c_d", "b"]);
        assert_eq!(broken_modules(&modules), [""; 0]);
        assert_eq!(broken_modules(&modules[..2]).len(), 1);
    }

    /// Runs the script with the Python of this machine, which writes byte code for its own version. The output of
    /// `compileall` must be recognised as not reproducible.
    #[test]
    #[ignore = "needs python3"]
    fn byte_code_does_not_depend_on_what_was_compiled_before() {
        let folder = tempfile::tempdir().unwrap();
        let script = include_str!("../../../overlays/packages/byte-code");
        let compile = |arguments: &[&str], files: &[&str]| {
            let mut python = std::process::Command::new("python3");
            python.current_dir(folder.path()).args(arguments).args(files);
            exec::output(&mut python).unwrap();
            let cache = folder.path().join("__pycache__");
            let name = files_below(&cache).unwrap().into_iter().find(|it| it.starts_with("a."));
            let content = fs::read(cache.join(name.unwrap())).unwrap();
            fs::remove_dir_all(cache).unwrap();
            content
        };
        fs::write(folder.path().join("a.py"), "def f(route):\n    return route.method\n").unwrap();
        fs::write(folder.path().join("b.py"), "route = method = {}\n").unwrap();
        fs::write(folder.path().join("template.py"), "{{ no_python }} =\n").unwrap();
        let ours = compile(&["-IB", "-c", script], &["a.py"]);
        assert!(is_reproducible(&ours));
        assert!(ours == compile(&["-IB", "-c", script], &["template.py", "b.py", "a.py"]));
        let theirs = ["-m", "compileall", "-q", "--invalidation-mode", "unchecked-hash"];
        assert!(!is_reproducible(&compile(&theirs, &["a.py"])));
        assert!(!is_reproducible(b""));
    }

    #[test]
    fn numbers_are_read_from_passwd_and_group_files() {
        let found = numbers("root:x:0:0:root:/root:/bin/bash\nnonsense\nkvm:x:404:\n");
        assert_eq!(found.into_iter().collect::<Vec<_>>().len(), 2);
    }
}
