# The build tools and libraries of Debian 13. ./dev runs itself in this image, with the checkout mounted, on hosts without
# apt and for releases. The image that runs skiff is a release file (packaging/make.py).
FROM docker.io/library/debian:13-slim
COPY third_party/packages.txt /tmp/
RUN export DEBIAN_FRONTEND=noninteractive \
 && apt-get update \
 && apt-get upgrade -y \
 && awk -v own="$(dpkg --print-architecture)" \
    '$1 == "build" && ($3 == "" || $3 == "trixie" || $3 == own) { sub("/backports", ""); print $2 }' /tmp/packages.txt \
    | xargs apt-get install -y --no-install-recommends \
 && rm -rf /var/lib/apt/lists/* \
 && git config --system safe.directory '*'
ENV SKIFF_IN_CONTAINER=1 LANG=C.UTF-8
