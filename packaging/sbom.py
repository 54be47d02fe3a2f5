"""Writes a software bill of materials in CycloneDX 1.6. scripts/package runs it, and docs/reference/packages.md describes the result.

It finds the components in the finished build and in the package's files, so a new dependency needs no entry here. It
fails if the build has used a file that belongs to neither Helium nor a known package.
"""

import argparse
import dataclasses
import datetime
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import urllib.parse
import uuid

ROOT = pathlib.Path(__file__).resolve().parents[1]
COMPILED_IN, BUNDLED, REQUIRED = "compiled-in", "bundled", "required"


@dataclasses.dataclass
class Component:
    ecosystem: str  # The type of its package URL, with the namespace.
    name: str
    version: str  # If the component is only required, the version on the build machine, which may be empty.
    inclusion: str
    qualifiers: dict = dataclasses.field(default_factory=dict)
    licenses: list = dataclasses.field(default_factory=list)
    license_files: list = dataclasses.field(default_factory=list)
    parts: list = dataclasses.field(default_factory=list)

    def purl(self):
        version = "" if self.inclusion == REQUIRED else "@" + urllib.parse.quote(self.version, safe=":")
        qualifiers = urllib.parse.urlencode(sorted(self.qualifiers.items()))
        return f"pkg:{self.ecosystem}/{urllib.parse.quote(self.name)}{version}?{qualifiers}".rstrip("?")

    def to_json(self):
        result = {"type": "library", "bom-ref": self.purl(), "name": self.name, "purl": self.purl(),
                  "licenses": [{"license": {"name": name}} for name in self.licenses],
                  "properties": [{"name": "helium:inclusion", "value": self.inclusion}],
                  "components": [part.to_json() for part in self.parts]}
        if self.inclusion != REQUIRED:
            result["version"] = self.version
        elif self.version:
            result["properties"].append({"name": "helium:built-with", "value": self.version})
        return {key: value for key, value in result.items() if value}


def output_of(*command):
    return subprocess.check_output(command, text=True)


class DebianSystem:
    """The packages that are installed below a root directory."""

    def __init__(self, root=pathlib.Path("/")):
        self.root = root
        release = dict(re.findall(r'(?m)^(\w+)="?([^"\n]*)', (root / "usr/lib/os-release").read_text()))
        self.vendor, self.release = release["ID"], release["VERSION_ID"]
        lines = output_of("dpkg-query", f"--admindir={root}/var/lib/dpkg", "--show", "--showformat",
                          "${db:Status-Status}\t${Package}\t${Version}\t${source:Package}\n").splitlines()
        self.packages = {name: rest for status, name, *rest in (line.split("\t") for line in lines) if status == "installed"}

    def owners(self, paths):
        """Returns the names of the packages that have these files."""
        # /lib is a link to /usr/lib, and a package may use either name.
        unknown, names = {os.path.realpath(path).removeprefix("/usr"): path for path in paths}, set()
        for listing in sorted(self.root.glob("var/lib/dpkg/info/*.list")):
            for path in listing.read_text(errors="replace").splitlines():
                if unknown.pop(path.removeprefix("/usr"), None):
                    names.add(listing.stem.partition(":")[0])
        if unknown:
            sys.exit(f"error: the build uses {min(map(str, unknown.values()))}, which no Debian package contains. Build on a clean system.")
        return names

    def component(self, name, inclusion):
        version, source = self.packages.get(name, ("", name))
        files = list(self.root.glob(f"usr/share/doc/{name}/copyright"))
        licenses = {found for file in files for found in re.findall(r"(?m)^License: *(\S.*?) *$", file.read_text(errors="replace"))}
        # Debian's advisories name the source package.
        qualifiers = {"distro": f"{self.vendor}-{self.release}", "upstream": source}
        return Component(f"deb/{self.vendor}", name, version, inclusion, qualifiers, sorted(licenses), files)


def gcc_directories():
    """Returns the directories of GCC's own headers and libraries. The first one is in the directory lib/gcc of its prefix."""
    search = subprocess.run(["g++", "-E", "-v", "-xc++", "/dev/null"], capture_output=True, text=True, check=True).stderr
    own = [os.path.dirname(output_of("g++", "-print-libgcc-file-name")), *re.findall(r"(?m)^ (/\S*/c\+\+\S*)$", search)]
    return tuple(f"{os.path.realpath(each)}/" for each in own)


def gcc_runtime():
    """Describes libstdc++ and libgcc, which every package contains. They need not come from Debian."""
    prefix = pathlib.Path(gcc_directories()[0].partition("/lib/gcc/")[0])
    exception = next(prefix.glob("share/licenses/*/RUNTIME.LIBRARY.EXCEPTION"), pathlib.Path("/usr/share/doc/libstdc++6/copyright"))
    return Component("generic", "gcc", output_of("g++", "-dumpfullversion").strip(), BUNDLED, licenses=["GPL-3.0-or-later WITH GCC-exception-3.1"],
                     license_files=[pathlib.Path("/usr/share/common-licenses/GPL-3"), exception])


def compiled_in_libraries(system, build_dir):
    """Returns the packages of the headers that the compiler has read for the installed programs, and of static libraries. It omits GCC."""
    targets = ["helium_vfs", *(f"installed/{path.name}" for path in (build_dir / "installed").iterdir() if path.is_file())]
    inputs = output_of("ninja", "-C", build_dir, "-t", "inputs", *targets).splitlines()
    recorded = output_of("ninja", "-C", build_dir, "-t", "deps", *(each for each in inputs if each.endswith(".o")))
    if "deps not found" in recorded:
        sys.exit(f"error: the build in {build_dir} is incomplete. Build the target 'programs'.")
    files = {*re.findall(r"(?m)^    (.*)", recorded), *(each for each in inputs if each.endswith(".a"))}
    for header in (each for each in inputs if re.fullmatch(r"[a-z]+-O\w\.gch", each)):
        files.update(re.findall(r" (/\S+)", (build_dir / f"{header}.d").read_text()))
    source_dir = re.search(r"(?m)^helium_SOURCE_DIR:STATIC=(.*)", (build_dir / "CMakeCache.txt").read_text())[1]
    known = (f"{os.path.realpath(source_dir)}/", f"{build_dir}/", *gcc_directories())
    foreign = [path for path in (os.path.realpath(build_dir / each) for each in files) if not path.startswith(known)]
    return [system.component(name, COMPILED_IN) for name in system.owners(foreign)]


def console_packages(build_dir):
    """Yields the npm packages of which esbuild has put something into the console."""
    files = json.loads((build_dir / "console/bundled_files.json").read_text())
    for directory in {pathlib.Path(found[0]) for file in files if (found := re.match(r".*/node_modules/(@[^/]+/)?[^/]+", file))}:
        manifest = json.loads((directory / "package.json").read_text())
        yield Component("npm", manifest["name"], manifest["version"], COMPILED_IN, licenses=[manifest["license"]],
                        license_files=[path for path in directory.iterdir() if re.match("licen[cs]e|notice", path.name, re.I)])


def conda_package(directory):
    """Describes an unpacked package of conda-forge. It is linked statically, so its parts are all that its recipe has built it against."""
    index, channel = json.loads((directory / "info/index.json").read_text()), {"channel": "conda-forge"}
    host = re.search(r"(?m)^  host:\n((?:    - .*\n)+)", (directory / "info/recipe/meta.yaml").read_text())[1]
    parts = [Component("conda", name, version, COMPILED_IN, channel) for name, version in re.findall(r"- (\S+) (\S+)", host)]
    return Component("conda", index["name"], index["version"], BUNDLED, channel, [index["license"]],
                     [path for path in (directory / "info/licenses").rglob("*") if path.is_file()], parts)


def system_dependencies(system, libraries, prefix):
    """Returns the packages of the shared libraries, and of the programs that Helium runs."""
    bundled = system.owners(path for path in libraries if (prefix / "lib/helium/libraries" / path.name).exists())
    declared = ",".join(re.findall(r"(?m)^(?:Depends|Suggests): (.*)", (ROOT / "packaging/debian/control").read_text()))
    names = {each.split()[0] for each in declared.split(",") if "@" not in each}
    names.add("postgresql-" + output_of(ROOT / "scripts/system_postgres", "--version").strip())
    return [system.component(name, BUNDLED if name in bundled else REQUIRED) for name in names | system.owners(libraries)]


def own_files(prefix):
    for path in sorted(filter(pathlib.Path.is_file, (prefix / "lib/helium").rglob("*"))):
        yield {"type": "file", "name": str(path.relative_to(prefix)),
               "hashes": [{"alg": "SHA-256", "content": hashlib.sha256(path.read_bytes()).hexdigest()}]}


def document(components, prefix):
    version = (ROOT / "VERSION").read_text().strip()
    by_purl = dict(sorted({each.purl(): each.to_json() for each in components}.items()))
    helium = {"type": "application", "bom-ref": "helium", "name": "helium", "version": version, "purl": f"pkg:generic/helium@{version}",
              "licenses": [{"license": {"id": "Apache-2.0"}}], "components": list(own_files(prefix))}
    return {"bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": uuid.uuid4().urn, "version": 1,
            "metadata": {"timestamp": datetime.datetime.now(datetime.timezone.utc).isoformat(timespec="seconds"),
                         "authors": [{"name": "The Helium project"}], "component": helium},
            "components": list(by_purl.values()), "dependencies": [{"ref": "helium", "dependsOn": list(by_purl)}]}


def copy_licenses(components, directory):
    for component in (each for each in components if each.inclusion != REQUIRED):
        for file in component.license_files:
            (directory / component.name).mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, directory / component.name / file.name)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build-dir", type=pathlib.Path, required=True, help="the build that was packaged")
    parser.add_argument("--libraries", type=pathlib.Path, nargs="+", required=True, help="the system's shared libraries that the programs load")
    parser.add_argument("--conda-package", type=pathlib.Path, action="append", default=[], help="an unpacked package that is included")
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("--prefix", type=pathlib.Path, help="the package's files, to which the components' licenses are added")
    target.add_argument("--image", type=pathlib.Path, help="the root directory of an image that has the Debian package")
    options = parser.parse_args()

    system, build_dir = DebianSystem(), options.build_dir.resolve()
    components = [gcc_runtime(), *compiled_in_libraries(system, build_dir), *console_packages(build_dir),
                  *map(conda_package, options.conda_package)]
    if options.image:
        image = DebianSystem(options.image)
        components += [image.component(name, BUNDLED) for name in image.packages if name != "helium"]
    else:
        components += system_dependencies(system, options.libraries, options.prefix)
        copy_licenses(components, options.prefix / "share/doc/helium/licenses")
    print(json.dumps(document(components, options.prefix or options.image / "usr"), indent=1))


if __name__ == "__main__":
    main()
