# In the root of the repository: docker build -f deploy/Dockerfile -t rainband:0.3.0 .
ARG PYTHON=3.13

FROM python:${PYTHON} AS build
# Extras of rainband, such as kafka,postgres,query. With `requirements`, topologies can bring their own packages.
ARG EXTRAS=requirements,bundles
COPY . /source
RUN python -m venv /opt/rainband \
    && RAINBAND_COMPILE=1 RAINBAND_OPT=3 /opt/rainband/bin/pip install --no-cache-dir "/source[${EXTRAS}]"

FROM python:${PYTHON}-slim
COPY --from=build /opt/rainband /opt/rainband
RUN useradd --uid 1000 --create-home rainband \
    && install -d -o rainband -g rainband -m 700 /var/lib/rainband /etc/rainband/keys
ENV PATH=/opt/rainband/bin:$PATH RAINBAND_STATE_DIR=/var/lib/rainband RAINBAND_KEYS_DIR=/etc/rainband/keys
# A number, because Kubernetes cannot tell from a name that it is not root.
USER 1000:1000
ENTRYPOINT ["rainband"]
