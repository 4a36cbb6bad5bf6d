"""The bill of materials of a binary, in SPDX 2.3. Each component has a package URL (purl), by which scanners look it up."""
import hashlib
import json
import pathlib
import re
import time
from urllib.parse import quote

ROOT = pathlib.Path(__file__).resolve().parents[1]


def package(kind, name, version, purl=None, **more):
    entry = {
        "SPDXID": "SPDXRef-" + re.sub(r"[^A-Za-z0-9.-]", "-", f"{kind}-{name}-{version}"),
        "name": name,
        "versionInfo": version,
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": False,
        **more,
    }
    if purl:
        entry["externalRefs"] = [
            {"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl", "referenceLocator": purl}
        ]
    return entry


def debian_package(name, version, distribution):
    """A source package, as in Debian's advisories. OSV-Scanner reads only the purl's name, and Trivy reads `sourceInfo`."""
    purl = (
        f"pkg:deb/{distribution['id']}/{quote(name)}@{quote(version, safe=':')}?arch=source"
        f"&distro={distribution['id']}-{distribution['version']}"
    )
    supplier = "Organization: " + distribution["id"].title()
    return package(
        "Package", name, version, purl, supplier=supplier, sourceInfo=f"built package from: {name} {version}"
    )


def dashboard_packages():
    """Returns the npm packages that are bundled in the dashboard, without development dependencies."""
    lock = json.loads((ROOT / "web" / "package-lock.json").read_text())["packages"]
    bundled = {
        (path.rpartition("node_modules/")[2], p["version"]) for path, p in lock.items() if path and not p.get("dev")
    }
    return [package("Package", name, version, f"pkg:npm/{quote(name)}@{version}") for name, version in sorted(bundled)]


def relationship(source, kind, target):
    return {"spdxElementId": source["SPDXID"], "relationshipType": kind, "relatedSpdxElement": target["SPDXID"]}


def source_info(checkout):
    return f"built from the sources with the digest {checkout}"


def is_built_from(document, checkout):
    return json.loads(document)["packages"][0].get("sourceInfo") == source_info(checkout)


def document(version, binary, linked, checkout, when):
    """`linked` is the list that packaging/libraries.py has embedded in the binary. `checkout` is a digest of skiff's sources."""
    digest = hashlib.sha256(binary).hexdigest()
    own = package(
        "Package",
        "skiff",
        version,
        f"pkg:generic/skiff@{version}",
        supplier="Organization: The skiff authors",
        licenseDeclared="Apache-2.0",
        sourceInfo=source_info(checkout),
        checksums=[{"algorithm": "SHA256", "checksumValue": digest}],
    )
    distribution = linked["distribution"]
    # Trivy looks up Debian packages only if the document names the release, with an identifier of this form.
    system = package(
        "OperatingSystem", distribution["id"], distribution["version"], primaryPackagePurpose="OPERATING-SYSTEM"
    )
    sources = sorted({(library["source"], library["sourceVersion"]) for library in linked["libraries"]})
    libraries = [debian_package(*source, distribution) for source in sources]
    bundled = dashboard_packages()
    top = {
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": "SPDXRef-DOCUMENT",
        "name": f"skiff-{version}",
        "documentNamespace": f"urn:skiff:{version}:{digest[:16]}",
        "creationInfo": {
            "created": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(when)),
            "creators": ["Tool: packaging/make.py"],
        },
        "packages": [own, system, *libraries, *bundled],
    }
    top["relationships"] = [
        relationship(top, "DESCRIBES", own),
        *(relationship(own, "STATIC_LINK", library) for library in libraries),
        *(relationship(system, "CONTAINS", library) for library in libraries),
        *(relationship(own, "CONTAINS", part) for part in bundled),
    ]
    return json.dumps(top, indent=1).encode() + b"\n"
