#!/usr/bin/env bash
# Installs, lints and starts the drivers of README.md. All that it fetches or builds is in DIRECTORY.
#
#   drivers.sh DIRECTORY install
#   drivers.sh DIRECTORY lint
#   drivers.sh DIRECTORY run node|jetcd|aetcd|patroni|eetcd
set -euo pipefail

sources=$(realpath "$(dirname "$0")")
mkdir -p "$1"
cd "$1"
# RabbitMQ's package has eetcd and gun. No service is installed or started.
runtimes=(rabbitmq-server=4.2.5 erlang=27 nodejs=26 openjdk=25 python=3.15 pip shellcheck)
# conda-forge has only an older Maven.
maven_url=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz
maven_sum=b1700e1b386c37af31b844749c33b478b7074646af6bd7f399eede47538176a1
export PATH=$PWD/runtimes/bin:$PATH JAVA_HOME=$PWD/runtimes/lib/jvm
plugins=$PWD/runtimes/lib/rabbitmq/plugins

# Runs a function unless it has succeeded since this script, or one of the given sources, has changed.
once() {
    local step=$1 sum
    shift
    sum=$(cd "$sources" && cat drivers.sh "$@" | sha256sum)
    if [[ ! -f $step.done || $(<"$step.done") != "$sum" ]]; then
        rm -f "$step.done"
        "$step"
        echo "$sum" >"$step.done"
    fi
}

maven() {
    # conda-forge's Java does not know the certificate authorities of the machine.
    local authorities=/etc/ssl/certs/java/cacerts options=${MAVEN_OPTS:-}
    [[ ! -f $authorities ]] || options="-Djavax.net.ssl.trustStore=$authorities $options"
    MAVEN_OPTS=$options runtimes/maven/bin/mvn --batch-mode --quiet --file java/pom.xml "$@"
}

install_runtimes() {
    rm -rf runtimes ./*.done ./*.plt
    micromamba create --yes --quiet --channel=conda-forge --prefix "$PWD/runtimes" "${runtimes[@]}"
    curl --fail --silent --show-error --location --retry 3 --output runtimes/maven.tar.gz "$maven_url"
    echo "$maven_sum  runtimes/maven.tar.gz" | sha256sum --check --quiet
    tar --extract --file runtimes/maven.tar.gz --one-top-level=runtimes/maven --strip-components=1
}

install_node() {
    cp -r "$sources/node" .
    (cd node && npm ci --ignore-scripts --no-audit --no-fund && node_modules/.bin/tsc)
}

install_java() {
    rm -rf java
    cp -r "$sources/java" .
    maven dependency:copy-dependencies
    # The two exceptions concern jetcd's own files.
    javac -Xlint:all,-classfile,-path -Werror -cp 'java/target/dependency/*' java/Driver.java
}

install_python() {
    cp -r "$sources/python" .
    python -m pip install --quiet --root-user-action=ignore --no-deps -r python/requirements.txt
}

install_erlang() {
    erlc -Wall -Werror +debug_info +warn_missing_spec_all +warn_export_vars +warn_unused_import \
        "$sources/erlang/driver.erl"
}

install() {
    exec 9>install.lock
    flock 9
    once install_runtimes
    once install_node node/{package.json,package-lock.json,tsconfig.json,eslint.config.mjs,driver.ts}
    once install_java java/{pom.xml,Driver.java}
    once install_python python/{requirements.txt,pyproject.toml,protocol.py,{aetcd,patroni}_driver.py}
    once install_erlang erlang/driver.erl
    exec 9>&-
}

# Dialyzer's table has only the modules that the driver calls, which saves minutes.
analyze_libraries() {
    local otp=runtimes/lib/erlang/lib
    # Status 2 stands for warnings about the libraries.
    dialyzer --build_plt --output_plt libraries.plt -Wno_unknown --quiet >/dev/null \
        "$plugins"/eetcd-*/ebin/eetcd{,_kv,_lease,_lock,_election,_watch}.beam \
        "$otp"/erts-*/ebin/erlang.beam "$otp"/kernel-*/ebin/{application,logger,os}.beam \
        "$otp"/stdlib-*/ebin/{io,lists,string,timer}.beam || (($? == 2))
}

# `install` has run the type checkers of TypeScript and Java, and Erlang's linter.
lint() {
    shellcheck "$sources/drivers.sh"
    (cd node && node_modules/.bin/eslint --max-warnings=0 driver.ts eslint.config.mjs)
    maven checkstyle:check
    (cd python && ruff check && ruff format --diff && mypy .)
    once analyze_libraries
    dialyzer --plt libraries.plt -Wno_unknown -Wunmatched_returns --quiet driver.beam
    for directory in 3.5.0 raft kubernetes_types kubernetes/informers; do
        gofmt -d "$sources/../go/$directory" | diff /dev/null -
        go -C "$sources/../go/$directory" vet ./...
    done
}

case "${*:2}" in
install) install ;;
lint)
    install
    lint
    ;;
"run node") exec node node/built/driver.js ;;
"run jetcd") exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp 'java:java/target/dependency/*' Driver ;;
"run aetcd" | "run patroni") exec python "python/$3_driver.py" ;;
"run eetcd")
    exec erl +S 1 +sbwt none -noshell -pa "$plugins"/{eetcd,gun,cowlib}-*/ebin -s driver main \
        -kernel logger '[{handler, default, logger_std_h, #{config => #{type => standard_error}}}]'
    ;;
*)
    echo "unknown command: ${*:2}" >&2
    exit 2
    ;;
esac
