"""What a failing disk, or a power cut, does to one file. Each fault takes the file's path and a random.Random."""
import os

SECTOR, BLOCK = 512, 4096


def overwrite(path, offset, data):
    """As a disk does it: the times stay."""
    before = path.stat()
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def used_offset(path, rng, alignment=1):
    """Space that is only reserved does not count."""
    return rng.randrange(len(path.read_bytes().rstrip(b"\0")) or 1) // alignment * alignment


def fill(path, offset, data):
    overwrite(path, offset, data[: path.stat().st_size - offset])
    return offset


def flip_bit(path, rng):
    offset = used_offset(path, rng)
    return fill(path, offset, bytes([path.read_bytes()[offset] ^ 1 << rng.randrange(8)]))


def garble_bytes(path, rng):
    return fill(path, used_offset(path, rng), rng.randbytes(16))


def zero_sector(path, rng):
    return fill(path, used_offset(path, rng, SECTOR), bytes(SECTOR))


def erase_block(path, rng):
    """As flash memory does."""
    return fill(path, used_offset(path, rng, BLOCK), b"\xff" * BLOCK)


def truncate(path, rng):
    size = used_offset(path, rng)
    os.truncate(path, size)
    return size


def remove(path, rng):
    path.unlink()


FAULTS = [flip_bit, flip_bit, garble_bytes, zero_sector, erase_block, truncate, remove]


def tear(path, cached, rng):
    """Writes a random half of the sectors in which the file lacks what the page cache had before a power cut."""
    stored = path.read_bytes()
    for offset in range(0, len(cached), SECTOR):
        sector = cached[offset : offset + SECTOR]
        if sector != stored[offset : offset + SECTOR] and rng.randrange(2):
            overwrite(path, offset, sector)
