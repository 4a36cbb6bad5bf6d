#!/usr/bin/env python3
"""Generates the C++ definition of gateway_crd_files(), which returns the text of the given files.

embed_crds.py OUTPUT.cpp FILE.yaml..."""
import pathlib
import sys

output, *inputs = map(pathlib.Path, sys.argv[1:])
literals = "".join(f'R"yaml({path.read_text()})yaml",\n' for path in inputs)
output.write_text(
    f"""// Generated from src/features/ingress/crds. Do not edit.
#include "server/gateway_crds.hpp"

std::span<const std::string_view> skiff::ingress::gateway_crd_files() {{
  static constexpr std::string_view kFiles[] = {{
{literals}  }};
  return kFiles;
}}
"""
)
