// The robustness suite checks responses against the requests in etcd's WAL. This file reads them
// from this server's raft log, whose format is that of crates/etcd-raft-log/src/frame.rs.

package report

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/raft/v3/raftpb"
)

// A run with fewer requests proves too little. Without any, the suite would skip two validations.
const minRequests = 50

// The offsets in a frame.
const lengthOffset, checksumOffset, operationsOffset = 32, 36, 40

const (
	entryOperation = iota + 1
	truncateOperation
	purgeOperation
	markOperation
	endOperation
)

// The numbers of fields in proto/raftpb/raft.proto.
const batchProposals, proposalCommand = 1, 2

// PersistedRequests returns the clients' requests in the order of the log.
func PersistedRequests(logger *zap.Logger, directories []string) ([]model.EtcdRequest, error) {
	if etcdFiles, _ := filepath.Glob(filepath.Join(directories[0], "member/wal/*.wal")); etcdFiles != nil {
		return PersistedRequestsOriginal(logger, directories)
	}
	var logs [][]*raftpb.Entry
	for _, directory := range directories {
		logs = append(logs, readRaftLog(directory))
	}
	entries, err := mergeMembersEntries(0, logs)
	if err != nil {
		return nil, err
	}
	var requests []model.EtcdRequest
	for _, entry := range entries {
		if entry.GetType() != raftpb.EntryNormal {
			continue
		}
		for _, proposal := range bytesFields(entry.Data, batchProposals) {
			command := bytesFields(proposal, proposalCommand)[0]
			var r pb.InternalRaftRequest
			check(proto.Unmarshal(command, &r))
			if r.Put != nil || r.DeleteRange != nil || r.Txn != nil || r.Compaction != nil || r.LeaseGrant != nil || r.LeaseRevoke != nil {
				request, err := parseEntryNormal(&raftpb.Entry{Data: command})
				check(err)
				requests = append(requests, *request)
			}
		}
	}
	logger.Info("Read the raft logs", zap.Int("requests", len(requests)))
	if len(requests) < minRequests {
		return requests, fmt.Errorf("the logs have only %d requests", len(requests))
	}
	return requests, nil
}

// readRaftLog also returns the purged entries, since a run is too short to recycle a segment.
func readRaftLog(directory string) (entries []*raftpb.Entry) {
	table := crc32.MakeTable(crc32.Castagnoli)
	check(filepath.WalkDir(directory, func(path string, _ os.DirEntry, _ error) error {
		if extension := filepath.Ext(path); extension != ".segment" && extension != ".spare" {
			return nil
		}
		rest, err := os.ReadFile(path)
		for len(rest) >= operationsOffset && string(rest[:8]) == "raftlog1" {
			end := min(operationsOffset+int(binary.LittleEndian.Uint32(rest[lengthOffset:])), len(rest))
			operations := rest[operationsOffset:end]
			checksum := crc32.Update(crc32.Checksum(rest[:checksumOffset], table), table, operations)
			if checksum != binary.LittleEndian.Uint32(rest[checksumOffset:]) {
				break
			}
			entries = applyOperations(entries, operations)
			rest = rest[min((end+7)/8*8, len(rest)):]
		}
		return err
	}))
	return entries
}

func applyOperations(entries []*raftpb.Entry, operations []byte) []*raftpb.Entry {
	take := func(length uint32) []byte {
		taken := operations[:length]
		operations = operations[length:]
		return taken
	}
	takeIndex := func() uint64 { return binary.LittleEndian.Uint64(take(8)) }
	takeBytes := func() []byte { return take(binary.LittleEndian.Uint32(take(4))) }
	for len(operations) > 0 {
		switch kind := take(1)[0]; kind {
		case entryOperation:
			// This log begins at 0, and etcd's at 1.
			index := takeIndex() + 1
			var entry raftpb.Entry
			check(proto.Unmarshal(takeBytes(), &entry))
			entry.Index = &index
			entries = append(entries, &entry)
		case truncateOperation:
			from := takeIndex() + 1
			entries = slices.DeleteFunc(entries, func(entry *raftpb.Entry) bool { return entry.GetIndex() >= from })
		case purgeOperation:
			takeIndex()
		case markOperation:
			takeBytes()
			takeBytes()
		case endOperation:
		default:
			panic(fmt.Sprint("unknown operation in the raft log: ", kind))
		}
	}
	return entries
}

// bytesFields returns the values of one field of a protobuf message.
func bytesFields(message []byte, wanted protowire.Number) (values [][]byte) {
	for len(message) > 0 {
		number, _, length := protowire.ConsumeField(message)
		check(protowire.ParseError(length))
		if number == wanted {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			values = append(values, value)
		}
		message = message[length:]
	}
	return values
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
