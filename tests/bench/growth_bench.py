#!/usr/bin/env python3
"""./dev bench growth pairs|fields [REGEX]: runs inputs at sizes n and 4n, and prints those whose CPU time, memory, inodes,
watches or writes grow faster than their size. Fails if one does, unless Kubernetes asks for a result of that size.

./dev bench growth clusters [REGEX]: the same for the CPU time and memory of many ordinary nodes, pods, Services and CRDs.

./dev bench growth attacks [--seed N] [--count N]: a restricted editor under a quota combines such inputs, on a server with
512 MiB. With every fourth seed, a pair is repeated up to 48 MiB, and with every tenth, the memory is almost full before.
Fails if the server ends, hangs, stays busy, logs an internal error, or does not start another namespace's pod, or if the
kernel kills one of its helper processes."""
import argparse
import json
import pathlib
import random
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e" / "lib"))
import cluster_growth
import sandbox
from api import CONNECTION_ERRORS
from field_examples import NEVER_LARGE
from growth import Attacker, Meter, StaysBusy, excess
from inflate import ends_with
from products import PRODUCTS

FIELD_ITEMS = 8000  # 4n
MIN_ATTACK_ITEMS, MAX_ATTACK_ITEMS = 128, 19_000
# A cost that is linear, but many times its input, shows only if the input takes a good part of the server's memory.
BULK_PERIOD, BULK_BYTES, MAX_BULK_COPIES = 4, 48 << 20, 500
BALLAST_PERIOD = 10
# Other objects may cost little until one of these exists, and by then the memory is full.
ACTIVATING_KINDS = ("Pod", "Gateway")
AIM_STALL_SECONDS, AIM_POD_SECONDS = 0.25, 2

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("mode", choices=["pairs", "fields", "clusters", "attacks"])
parser.add_argument("regex", nargs="?", default="", help="the names of the pairs or fields to use")
parser.add_argument("--seed", type=int, default=1, help="of the first attack; each further one takes the next")
parser.add_argument("--count", type=int, default=50, help="the number of attacks")
parser.add_argument("--verbose", action="store_true", help="print every input")
options = parser.parse_args()
known_items = {}  # the results of attack_items()


def selected_fields(meter, cases):
    """Lists, maps and paths. Other strings and numbers are a matter for `./dev bench stalls`."""

    def can_grow(case):
        kind = meter.schemas.resolve(case.schemas[-1])[1].get("type", "object")
        return kind in ("array", "object") or case.name.lower().endswith("path")

    return [case for case in cases if can_grow(case) and re.search(options.regex, case.name)]


def selected_products():
    return [product for product in PRODUCTS.values() if re.search(options.regex, product.name)]


def compare(meter, add, source, n):
    """Returns what grows too fast, and a description. That is measured again on new servers, whose heaps have no free memory."""
    try:
        costs = [meter.measure(add, source, size) for size in (n, 4 * n)]
        if excess(*costs):
            for i, size in enumerate((n, 4 * n)):
                meter.replace_server()
                costs[i] = meter.measure(add, source, size)
    except StaysBusy:
        meter.replace_server()
        return {"failure": "the server stays busy"}, ""
    except CONNECTION_ERRORS:
        meter.server.process.wait(10)
        meter.replace_server()
        return {"failure": "the server ended or hung"}, ""
    text = " ".join(f"{name}={small}/{large}" for name, small, large in zip(costs[0]._fields, *costs))
    return excess(*costs), text + (f" refused: {meter.refusals[0]}" if meter.refusals else "")


def field_size(meter, case):
    """Returns n. Of a field that is never accepted, the validation is measured."""
    accepted = 0 if ends_with(case.name, NEVER_LARGE) else meter.accepted_items(case, FIELD_ITEMS)
    return max(1, (accepted or FIELD_ITEMS) // 4)


def run_growth():
    meter = Meter()
    if options.mode == "pairs":
        inputs = [(meter.add_product, one, one.n, one.by_nature) for one in selected_products()]
    else:
        cases = selected_fields(meter, meter.cases())
        inputs = [(meter.add_field, case, field_size(meter, case), False) for case in cases]
    faults, refused = 0, []
    for add, source, n, by_nature in inputs:
        found, text = compare(meter, add, source, n)
        faults += bool(found) and (not by_nature or "failure" in found)
        refused += [source.name] if meter.refusals else []
        if found or options.verbose:
            print(source.name, found or "ok", "(by nature)" if by_nature else "", text, flush=True)
    others = [name for name in refused if not ends_with(name, NEVER_LARGE)]
    print(f"{len(inputs)} inputs: {faults} grow too fast; {len(refused) - len(others)} can never be large")
    print(f"{len(others)} others are refused at 4n:", *others)
    return faults or not inputs


def object_names(product):
    return {(one["kind"], one["metadata"]["name"]) for one in product.make(product.n) if isinstance(one, dict)}


def attack_items(attacker, case):
    """The most items with which the editor may create the field; 0 if that is not a large number."""
    if case.name not in known_items:
        is_large = not ends_with(case.name, NEVER_LARGE) and not attacker.refusal(case, MIN_ATTACK_ITEMS)
        known_items[case.name] = is_large and attacker.accepted_items(case, MAX_ATTACK_ITEMS)
    return known_items[case.name]


def bulk_copies(product, n):
    size = sum(len(json.dumps(one)) for one in product.make(n))
    return max(1, min(MAX_BULK_COPIES, BULK_BYTES // size))


def choose_moves(attacker, fields, seed):
    rng, moves, is_bulk = random.Random(seed), [], seed % BULK_PERIOD == 0
    products, fields = [one for one in selected_products() if one.in_attacks], list(fields)
    while len(moves) < 2 and (products or fields):
        if products and (rng.random() < 0.5 or not fields):
            product = rng.choice(products)
            taken = object_names(product)
            products = [other for other in products if not taken & object_names(other)]
            # An input of many objects is large already.
            copies = rng.choice([1, 4, 9]) if len(list(product.make(product.n))) < 10 else 1
            n = product.n * rng.choice([2, 4, 8])
            if is_bulk:
                last_kinds = rng.choice([(), ACTIVATING_KINDS])
                return [(attacker.add_product, product, n, bulk_copies(product, n), last_kinds)]
            moves.append((attacker.add_product, product, n, copies))
        else:
            case = fields.pop(rng.randrange(len(fields)))
            n, copies = rng.choice([FIELD_ITEMS, MAX_ATTACK_ITEMS]), rng.choice([1, 4, 9])
            if most := attack_items(attacker, case):
                moves.append((attacker.add_field, case, min(n, most), copies))
    return moves


def run_attacks():
    attacker, outcomes, server_seconds = Attacker(), [], 0
    fields = selected_fields(attacker, attacker.editable_cases())
    for seed in range(options.seed, options.seed + options.count):
        began = attacker.cpu_seconds()
        moves = choose_moves(attacker, fields, seed)
        ballast = [(attacker.add_ballast,)] if seed % BALLAST_PERIOD == 1 else []
        outcomes.append(outcome := attacker.attack(ballast + moves))
        failed = outcome.restarted or outcome.fault or None in (outcome.pod, outcome.peak_mib)
        seconds = 0 if outcome.restarted else attacker.cpu_seconds() - began
        server_seconds += seconds
        if failed or outcome.stall > AIM_STALL_SECONDS or outcome.pod > AIM_POD_SECONDS or options.verbose:
            inputs = ", ".join(f"{copies} x {source.name} at {n}" for _, source, n, copies, *_ in moves)
            print(
                f"seed {seed}: {inputs}: {outcome}, {seconds:.1f} CPU-seconds, {len(attacker.refusals)} refusals",
                flush=True,
            )
        if failed:
            attacker.replace_server()
    restarts, pods = sum(o.restarted for o in outcomes), [o.pod for o in outcomes if o.pod is not None]
    stalls = [o.stall for o in outcomes]
    print(f"{len(outcomes)} attacks: {restarts} restarts; {len(pods)} pods of another namespace started")
    for what, aim, seconds in ("request", AIM_STALL_SECONDS, stalls), ("pod", AIM_POD_SECONDS, pods):
        print(f"its {what}: {sum(s > aim for s in seconds)} above {aim} CPU-seconds, at most {max(seconds, default=0)}")
    count = len(outcomes)
    print(f"CPU-seconds for each: {server_seconds / count:.2f} in the server, {time.process_time() / count:.2f} here")
    return restarts or len(pods) < count or any(o.fault or o.peak_mib is None for o in outcomes)


MODES = {"attacks": run_attacks, "clusters": lambda: cluster_growth.run(options.regex)}
sandbox.enter(host_disk=options.mode == "clusters")
with sandbox.script():
    has_failed = MODES.get(options.mode, run_growth)()
sys.exit(1 if has_failed else 0)
