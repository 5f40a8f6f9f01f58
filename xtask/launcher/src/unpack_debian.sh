# Unpacks the package $1 of Debian 12 into the working directory. Run it with `sh -e`; it needs no root.
# If the machine's own sources lack the release, apt gets private sources and lists: those of Debian's
# mirrors, and then those of its archive.
mkdir -p lists/partial
for setting in Etc::SourceList=sources.list Etc::SourceParts=none State::lists=lists Cache=.; do
    echo "Dir::${setting%=*} \"$PWD/${setting#*=}\";"
done > apt.conf
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
apt-get download "$1/bookworm" || for host in deb.debian.org archive.debian.org; do
    echo "deb [signed-by=$keyring] http://$host/debian bookworm main" > sources.list
    apt-get -c apt.conf update || true
    apt-get -c apt.conf download "$1/bookworm" && break
done
dpkg-deb --extract "$1"_*.deb .
