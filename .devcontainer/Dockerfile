# The image has Go, git, make and Bash, which is all that "make demo" and "make test" need.
FROM golang:1.26-bookworm
RUN useradd --create-home --shell /bin/bash developer
USER developer
