/* Embeds the shim program. src/node/runtime/cri/sandbox_files.cpp reads it. */
__asm__(
    ".pushsection .rodata.skiff_shim_image, \"a\"\n"
    ".globl skiff_shim_image_begin, skiff_shim_image_end\n"
    "skiff_shim_image_begin:\n"
    ".incbin \"skiff-shim\"\n"
    "skiff_shim_image_end:\n"
    ".popsection");
