# The proxy. Build it in the folder that holds the tarball of `npm pack`:
#   docker build -f deploy/Dockerfile -t tidemark .
FROM node:26-slim
WORKDIR /opt/tidemark
COPY tidemark-*.tgz ./
# Git ignores tarballs, so an older release may still be in the folder, and npm would install either one.
RUN set -- tidemark-*.tgz; [ $# -eq 1 ] || { echo "Expected one tarball of Tidemark, but found: $*. Delete the older ones." >&2; exit 1; }
RUN npm install --global --prefix . --ignore-scripts --no-audit --no-fund ./tidemark-*.tgz && rm tidemark-*.tgz
ENV PATH=/opt/tidemark/bin:$PATH
ENV TIDEMARK_PROXY_GUARANTEE=commit-wait
# On this address the proxy starts only with a certificate, or with --allow-plaintext.
ENV TIDEMARK_PROXY_LISTEN=0.0.0.0:6543
EXPOSE 6543
# The user `node` of the base image. Kubernetes' runAsNonRoot needs the number.
USER 1000:1000
ENTRYPOINT ["tidemark", "proxy"]
