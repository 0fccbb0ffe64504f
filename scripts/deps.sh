#!/usr/bin/env bash
# Usage: deps.sh [--report] [GROUP...]
#        deps.sh --server NAME VERSION
# Installs the programs that the tests need with apt-get, if that needs no password. The groups are servers, which is
# the default and enough for make test, compiler and others. With --report, it only lists the missing programs and how
# to install them.
#
# It fails if an essential program is still missing, or any program with CI=true. Other tests skip themselves.
#
# With --server, it installs one server for make test-versions: see install_server.
#
#   LOCKKEEPER_REDIS_SERVER=/path/to/redis-server   use this server
#   LOCKKEEPER_POSTGRES_BIN=/path/to/bin            use the PostgreSQL of this folder
#   LOCKKEEPER_MARIADBD=/path/to/mariadbd           use this server
#   LOCKKEEPER_MYSQLD=/path/to/mysqld               use this server
set -euo pipefail

# Probe | Debian package | reason. The probe is the name of a command, or a function below.
servers='
redis_server    | redis-server    | the tests start real Redis servers
postgres        | postgresql      | the tests start real PostgreSQL servers
mariadb         | mariadb-server  | the tests start real MariaDB servers
ps              | procps          | the tests find the processes of these servers
'
compiler='
gcc             | gcc             | go test -race; make soak compiles a clock that it can change
c_headers       | libc6-dev       | go test -race
'
others='
galera          | galera-4        | the tests start a cluster of MariaDB servers
twemproxy       | nutcracker      | the tests put a proxy that shards in front of Redis
pooler          | pgbouncer       | the tests put a pooler in front of PostgreSQL
git             | git             | the tests build the previous release, and install from a clone
man             | man-db          | the tests read the manual in the deb
bash_completion | bash-completion | the tests complete a command with the deb
systemd-analyze | systemd         | the tests check the systemd units
rpm             | rpm             | the tests look into the rpm
buildah         | buildah         | the tests build the image
promtool        | prometheus      | the tests check the alerts and their rules
chromium        | chromium        | the tests open the web page in a browser
nginx_server    | nginx           | the tests open the web page behind a proxy
ip              | iproute2        | the tests run the examples of the docs in a network of their own
sqlite3         | sqlite3         | the tests run the SQLite commands of the docs
python_redis    | python3-redis   | the tests run the Python examples of the docs
'
frameworks='
django_cache    | python3-django-redis    | the tests count with the cache of Django, and run its migrations
django_postgres | python3-psycopg2        | Django connects to PostgreSQL
rails_records   | ruby-activerecord       | the tests count with the cache of Rails, and dump and load its schema
rails_redis     | ruby-redis              | Rails connects to Redis
rails_postgres  | ruby-pg                 | Rails connects to PostgreSQL
debian_php      | php-cli                 | the tests run Laravel
laravel_cache   | php-illuminate-cache    | the tests count with the cache of Laravel
laravel_redis   | php-illuminate-redis    | the cache of Laravel uses Redis
laravel_tables  | php-illuminate-database | the tests let Laravel drop all tables
php_redis       | php-redis               | Laravel connects to Redis
php_postgres    | php-pgsql               | Laravel connects to PostgreSQL
'

# The packages without which a test run is pointless or impossible.
essential='redis-server|procps|gcc|libc6-dev'

redis_server() {
	command -v "${LOCKKEEPER_REDIS_SERVER:-redis-server}"
}

# postgres looks in the same places as internal/test/sqltest. Debian's packages do not put the programs into PATH.
postgres() {
	local initdb
	if [[ -n ${LOCKKEEPER_POSTGRES_BIN:-} ]]; then
		[[ -x $LOCKKEEPER_POSTGRES_BIN/initdb && -x $LOCKKEEPER_POSTGRES_BIN/postgres ]]
		return
	fi
	command -v initdb && return
	for initdb in /usr/lib/postgresql/*/bin/initdb; do
		[[ -x $initdb ]] && return
	done
	return 1
}

mariadb() {
	local server
	for server in "${LOCKKEEPER_MARIADBD:-mariadbd}" mysqld /usr/sbin/mariadbd /usr/sbin/mysqld; do
		if command -v "$server"; then
			command -v mariadb-install-db || command -v mysql_install_db
			return
		fi
	done
	return 1
}

# galera looks in the same places as internal/test/sqltest.
galera() {
	compgen -G '/usr/lib*/galera*/libgalera_smm.so'
}

twemproxy() {
	command -v nutcracker || command -v /usr/sbin/nutcracker
}

pooler() {
	command -v pgbouncer || command -v /usr/sbin/pgbouncer
}

nginx_server() {
	command -v nginx || command -v /usr/sbin/nginx
}

c_headers() {
	echo '#include <stdlib.h>' | gcc -E -
}

bash_completion() {
	[[ -e /usr/share/bash-completion/bash_completion ]]
}

python_redis() {
	/usr/bin/python3 -c 'import redis'
}

# The frameworks run on Debian's interpreters. Another one in PATH would not find their packages.
django_cache() { /usr/bin/python3 -c 'import django, django_redis'; }
django_postgres() { /usr/bin/python3 -c 'import psycopg2'; }
rails_records() { /usr/bin/ruby -e 'gem "activerecord"'; }
rails_redis() { /usr/bin/ruby -e 'gem "redis"'; }
rails_postgres() { /usr/bin/ruby -e 'gem "pg"'; }
debian_php() { [[ -x /usr/bin/php ]]; }
laravel_cache() { [[ -e /usr/share/php/Illuminate/Cache/autoload.php ]]; }
laravel_redis() { [[ -e /usr/share/php/Illuminate/Redis/autoload.php ]]; }
laravel_tables() { [[ -e /usr/share/php/Illuminate/Database/autoload.php ]]; }
php_redis() { /usr/bin/php --ri redis; }
php_postgres() { /usr/bin/php --ri pdo_pgsql; }

# have runs a probe, without its output.
have() {
	case $(type -t "$1") in
	function) "$1" ;;
	*) command -v "$1" ;;
	esac >/dev/null 2>&1
}

# missing prints the lines of the table whose probe fails, as "package|reason".
missing() {
	local probe package reason
	while IFS='|' read -r probe package reason; do
		read -r probe <<<"$probe" # without the spaces around it
		read -r package <<<"$package"
		read -r reason <<<"$reason"
		if [[ -n $probe ]] && ! have "$probe"; then
			echo "$package|$reason"
		fi
	done <<<"$needs"
}

# install PACKAGE... runs apt-get, if this user can do so without a password. The caller checks what is still missing.
# With --no-remove, apt-get stops where MariaDB would replace an installed MySQL.
install() {
	local as_root=(env DEBIAN_FRONTEND=noninteractive) package
	if [[ $(id -u) != 0 ]]; then
		as_root=(sudo -n "${as_root[@]}")
	fi
	if ! "${as_root[@]}" apt-get --version >/dev/null 2>&1; then
		return
	fi
	echo "deps: installing $* with apt-get"
	if [[ $* =~ redis-server|postgresql|mariadb|nginx ]]; then
		echo "deps: server packages may start services on ports 6379, 5432, 3306 and 80, which the tests don't use"
	fi
	"${as_root[@]}" apt-get update -q || true # one broken repository doesn't affect the others
	local apt_install=("${as_root[@]}" apt-get install -y -q --no-remove --no-install-recommends)
	if "${apt_install[@]}" "$@"; then
		return
	fi
	# One conflicting or unknown package makes apt-get reject all of them.
	for package; do
		"${apt_install[@]}" "$package" || true
	done
}

# packages_in LINES prints the package names in the output of missing, on one line.
packages_in() {
	cut -d'|' -f1 <<<"$1" | paste -sd ' ' -
}

# advise LINES lists the output of missing, and says how to install those programs.
advise() {
	local package reason formulas=
	while IFS='|' read -r package reason; do
		echo "  $package: $reason"
		case $package in
		redis-server | postgresql | mariadb-server) formulas+=" ${package%-server}" ;;
		esac
	done <<<"$1"
	echo "To install them:"
	echo "  Debian, Ubuntu: sudo apt-get update && sudo apt-get install --no-install-recommends $(packages_in "$1")"
	if [[ -n $formulas ]]; then
		echo "  Homebrew:       brew install$formulas"
	fi
	echo "  Other systems:  install the equivalent packages"
	echo "To use Valkey, or a server that is not in PATH, see CONTRIBUTING.md#test-servers."
}

fail() {
	echo "deps: $*" >&2
	exit 1
}

# conda_create FOLDER PACKAGE... installs packages from conda-forge. FOLDER appears only when they are complete, so
# several of these scripts can run concurrently. It is a symlink, because PostgreSQL can't be moved once installed.
conda_create() {
	local folder=$1 prefix=$1.$$
	shift
	if mkdir -p "$prefix" &&
		timeout 300 micromamba create -y -q -p "$prefix" --override-channels -c conda-forge "$@" &&
		[[ ! -d $folder ]] && ln -sfn "$prefix" "$folder"; then
		return
	fi
	rm -rf "$prefix"
	[[ -d $folder ]] # another script may have finished first
}

# install_from_conda NAME FOLDER PACKAGE... installs a server from conda-forge where the tests look for it, without
# root. Debian has no MySQL, and older versions of the others. If that fails, it only says so.
install_from_conda() {
	local name=$1 cache=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}} folder output
	folder=$cache/lockkeeper-tests/$2
	shift 2
	if [[ -d $folder ]]; then
		return
	elif [[ $cache != /* ]]; then
		echo "deps: no $name, so its tests are skipped: set HOME or XDG_CACHE_HOME to install it there"
		return
	elif ! command -v micromamba >/dev/null; then
		echo "deps: no $name, so its tests are skipped: install micromamba to get it"
		return
	fi
	echo "deps: installing $name with micromamba in $folder"
	if ! output=$(conda_create "$folder" "$@" 2>&1); then
		echo "deps: no $name, so its tests are skipped: the installation failed: $(tail -n 1 <<<"$output")"
	fi
}

# install_server NAME VERSION installs one version of redis, postgresql or mysql from conda-forge, or exits. It prints
# the directory of the programs to stdout, and the version that the server reports to stderr.
install_server() {
	local name=$1 version=$2 cache=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}} folder program packages reported
	case $name in
	redis) program=redis-server packages=("redis-server=$version") ;;
	postgresql) program=postgres packages=("postgresql=$version" tzdata) ;; # old builds don't declare tzdata
	mysql) program=mysqld packages=("mysql-server=$version" "mysql-client=$version") ;;
	*) fail "unknown server $name: use redis, postgresql or mysql" ;;
	esac

	# Under root, the tests run PostgreSQL as another user, who can't read root's home directory.
	if [[ $name == postgresql && $(id -u) == 0 ]]; then
		cache=/var/cache
	fi
	[[ $cache == /* ]] || fail "can't install $name $version: set HOME or XDG_CACHE_HOME"

	folder=$cache/lockkeeper-tests/$name-$version
	if [[ ! -d $folder ]]; then
		have micromamba || fail "can't install $name $version: micromamba is not in PATH"
		echo "deps: installing $name $version with micromamba in $folder" >&2
		conda_create "$folder" "${packages[@]}" >&2 || fail "can't install $name $version from conda-forge"
	fi

	reported=$("$folder/bin/$program" --version) || fail "$name $version doesn't run: delete $folder to reinstall it"
	echo "deps: using ${reported#/*/bin/}" >&2
	echo "$folder/bin"
}

install_conda_servers() {
	if [[ -z ${LOCKKEEPER_MYSQLD:-} ]]; then
		install_from_conda MySQL mysql mysql-server=9.6 mysql-client=9.6
		if [[ ${CI:-} == true && ! -x ${XDG_CACHE_HOME:-${HOME:-}/.cache}/lockkeeper-tests/mysql/bin/mysqld ]]; then
			fail "CI must run the tests on MySQL: install micromamba, or set LOCKKEEPER_MYSQLD"
		fi
	fi
	install_from_conda "Redis from conda-forge" redis redis-server
	install_from_conda Valkey valkey valkey-server
}

# unpack_cron puts Debian's cron where the tests look for it. Installing the package would start its service.
unpack_cron() {
	local cache=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}} folder new
	folder=$cache/lockkeeper-tests/cron
	if [[ -x /usr/sbin/cron || -d $folder || $cache != /* ]] || ! command -v apt-get >/dev/null; then
		return
	fi
	echo "deps: unpacking Debian's cron in $folder"
	new=$folder.$$
	if ! (
		mkdir -p "$new" && cd "$new" &&
			{ apt-get download -qq cron || { apt-get update -qq && apt-get download -qq cron; }; } &&
			dpkg-deb -x cron_*.deb files && { [[ -d $folder ]] || mv -T files "$folder"; }
	); then
		echo "deps: cron could not be unpacked, so the comparison with it can't run"
	fi
	rm -rf "$new"
}

main() {
	local name group needs='' mode=install
	if [[ ${1:-} == --server ]]; then
		(($# == 3)) || fail "usage: deps.sh --server NAME VERSION"
		install_server "$2" "$3"
		return
	fi
	if [[ ${1:-} == --report ]]; then
		mode=report
		shift
	fi
	if [[ -n ${LOCKKEEPER_REDIS_SERVER:-} ]] && ! have redis_server; then
		echo "deps: LOCKKEEPER_REDIS_SERVER=$LOCKKEEPER_REDIS_SERVER can't be run" >&2
		exit 1
	fi
	if [[ -n ${LOCKKEEPER_POSTGRES_BIN:-} ]] && ! have postgres; then
		echo "deps: LOCKKEEPER_POSTGRES_BIN=$LOCKKEEPER_POSTGRES_BIN is not a folder with initdb and postgres" >&2
		exit 1
	fi
	for name in LOCKKEEPER_MARIADBD LOCKKEEPER_MYSQLD; do
		if [[ -n ${!name:-} ]] && ! have "${!name}"; then
			echo "deps: $name=${!name} can't be run" >&2
			exit 1
		fi
	done
	for group in "${@:-servers}"; do
		case $group in
		servers) needs+=$servers ;;
		compiler) needs+=$compiler ;;
		others) needs+=$others$frameworks ;;
		*) echo "deps: unknown group $group" >&2 && exit 2 ;;
		esac
	done

	local lines
	lines=$(missing)
	if [[ $mode == report ]]; then
		if [[ -n $lines ]]; then
			echo "Some tests were skipped, because these programs are missing:"
			advise "$lines"
		fi
		return
	fi

	if [[ " $* " == *" others "* ]]; then
		install_conda_servers
		unpack_cron
	fi
	if [[ -n $lines ]]; then
		# shellcheck disable=SC2046 # one argument per package
		install $(packages_in "$lines")
		lines=$(missing)
	fi
	if [[ -z $lines ]]; then
		echo "deps: nothing is missing"
		return
	fi
	if [[ ${CI:-} == true ]] || grep -Eq "^($essential)\|" <<<"$lines"; then
		echo "deps: the tests can't run, because these programs are missing and could not be installed:" >&2
		advise "$lines" >&2
		exit 1
	fi
	echo "deps: could not install $(packages_in "$lines"), so the tests that need them will be skipped"
}

main "$@"
