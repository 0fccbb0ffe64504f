# The image of lockkeeper: the binary, root certificates, time zone data and a /tmp. From the root of a clone:
#
#   make dist
#   docker build -f packaging/Dockerfile -t lockkeeper dist
FROM scratch
ARG TARGETARCH
ADD lockkeeper-*-image-${TARGETARCH}.tar.gz /
USER 65532:65532
ENTRYPOINT ["/lockkeeper"]
