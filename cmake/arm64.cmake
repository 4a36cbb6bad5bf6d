# Cross compiling for arm64 on another machine: Debian's compiler, and the libraries that packaging/sysroot.py
# unpacked into the build's sysroot. The compiler brings the headers of the C and C++ libraries.
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
set(CMAKE_C_COMPILER aarch64-linux-gnu-gcc)
set(CMAKE_CXX_COMPILER aarch64-linux-gnu-g++)

get_filename_component(SKIFF_ROOT ${CMAKE_CURRENT_LIST_DIR} DIRECTORY)
set(CMAKE_SYSROOT ${SKIFF_ROOT}/build-arm64/sysroot)
set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_INCLUDE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)

# Make the binary independent of the checkout's path.
set(CMAKE_C_FLAGS_INIT "-ffile-prefix-map=${CMAKE_SYSROOT}= -ffile-prefix-map=${SKIFF_ROOT}=.")
set(CMAKE_CXX_FLAGS_INIT "${CMAKE_C_FLAGS_INIT}")
# Link the sysroot's C library, which has Debian's latest fixes, instead of the cross compiler's
# copy. The host's linker supports all targets.
set(CMAKE_EXE_LINKER_FLAGS_INIT
    "-B${CMAKE_SYSROOT}/usr/lib/aarch64-linux-gnu/ -L${CMAKE_SYSROOT}/usr/lib/aarch64-linux-gnu -static-pie -B/usr/bin/ -fuse-ld=mold")
