FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN packaging/build-deb

FROM debian:bookworm-slim
COPY --from=build /src/target/debian/*.deb /tmp/
# Inside the container the listener accepts on all interfaces; the published port decides who can reach it.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates /tmp/ringway_*.deb \
    && rm -rf /tmp/*.deb /var/lib/apt/lists/* \
    && sed -i 's/host: 127.0.0.1/host: 0.0.0.0/' /etc/ringway/ringway.conf
ENV PATH=/usr/lib/ringway/bin:$PATH
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 65534:65534
EXPOSE 5672
ENTRYPOINT ["ringway"]
CMD ["-c", "/etc/ringway/ringway.conf"]
