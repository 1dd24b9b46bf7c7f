# The image has Go, git, make and Bash, which is all that "make demo" and "make test" need.
FROM golang:1.27-bookworm
RUN useradd --create-home --shell /bin/bash developer
# Another user may own the mounted checkout, and Go asks git for its version.
RUN git config --system --add safe.directory '*'
USER developer
