# In the root of the repository: docker build -f deploy/Dockerfile -t rainband:0.20.0 .
ARG PYTHON=3.14

FROM python:${PYTHON} AS build
# Extras of rainband, such as kafka,postgres,query. With `requirements`, topologies can bring their own packages.
ARG EXTRAS=requirements,bundles,s3
# For a trial, RAINBAND_OPT=1 compiles sooner and RAINBAND_COMPILE=0 compiles nothing.
ARG RAINBAND_COMPILE=1
ARG RAINBAND_OPT=3
COPY . /source
# pip only warns about an extra that does not exist.
RUN for extra in $(echo "$EXTRAS" | tr , ' '); do \
        sed -n '/^\[options.extras_require/,/^\[/p' /source/setup.cfg | grep -q "^$extra =" \
        || { echo "error: rainband has no extra $extra; setup.cfg lists them" >&2; exit 2; }; \
    done
RUN python -m venv /opt/rainband && /opt/rainband/bin/pip install --no-cache-dir "/source[${EXTRAS}]"

FROM python:${PYTHON}-slim
COPY --from=build /opt/rainband /opt/rainband
# A new volume gets the owner and the mode of the directory that it covers.
RUN useradd --uid 1000 --create-home rainband \
    && install -d -o rainband -g rainband -m 700 \
        /var/lib/rainband /backups /etc/rainband/keys /etc/rainband/tokens /etc/rainband/secrets
ENV PATH=/opt/rainband/bin:$PATH RAINBAND_STATE_DIR=/var/lib/rainband RAINBAND_KEYS_DIR=/etc/rainband/keys \
    RAINBAND_LOG_FORMAT=json RAINBAND_LOG_TO_OUTPUT=true
# A number, because Kubernetes cannot tell from a name that it is not root.
USER 1000:1000
ENTRYPOINT ["rainband"]
