"""MkDocs hooks for links to files outside docs/, and for the search."""
import json
import logging
import os
import pathlib
import re

from mkdocs.structure.files import File

ROOT = pathlib.Path(__file__).resolve().parents[2]
ROOT_PAGES = ["CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"]
# Search ranks these last, after the guides and the reference.
BACKGROUND = ("ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md", "decisions/", "internals/")
# A code block, which has no links, or a link without a scheme.
LINK = re.compile(r"^```.*?^```|\[((?:[^][]|\[\])*)\]\(([^)\s#:]+)(#[^)\s]*)?\)", re.M | re.S)
# Browsers do not start a worker from a file:// URL, but do from a blob. The search is the theme's only worker.
WORKER = "window.Worker = class extends Worker { constructor() { super(URL.createObjectURL(new Blob([%s]))) } }"
log = logging.getLogger("mkdocs.hooks")


def on_files(files, config):
    for name in ROOT_PAGES:
        files.append(File.generated(config, name, abs_src_path=str(ROOT / name)))
    files.append(File.generated(config, config.theme["logo"], abs_src_path=str(ROOT / "web/public/icon.svg")))
    [search] = [file for file in files if re.search(r"workers/search\.\w+\.min\.js$", file.src_uri)]
    worker = WORKER % json.dumps((ROOT / "docs/site/search.js").read_text() + ";" + search.content_string)
    files.append(File.generated(config, config.extra["polyfills"][0], content=worker))


def on_page_markdown(markdown, page, config, files):
    """Turns a link to a source file into text with its path. MkDocs checks the links to pages, and their anchors."""
    source = pathlib.Path(page.file.abs_src_path)

    def rewrite(link):
        text, path, anchor = link.groups("")
        if not path:
            return link[0]
        target = (source.parent / path).resolve()
        if not target.exists():
            log.warning(f"{page.file.src_uri} links to {path}, which does not exist")
            return text
        name = os.path.relpath(target, ROOT)
        if name in ROOT_PAGES or (name.startswith("docs/") and files.get_file_from_path(name[5:])):
            here = os.path.dirname(page.file.src_uri) or "."
            return f"[{text}]({os.path.relpath(name.removeprefix('docs/'), here)}{anchor})"
        return f"`{name}`" if name.endswith(text.strip("`")) else f"{text} (`{name}`)"

    if page.file.src_uri.startswith(BACKGROUND):
        page.meta["search"] = {"boost": 0.1}
    elif page.file.src_uri.startswith("reference/"):
        page.meta["search"] = {"boost": 0.5}
    markdown = markdown.replace("<!-- output -->\n```text", '```text title="Output"')
    return LINK.sub(rewrite, markdown)
