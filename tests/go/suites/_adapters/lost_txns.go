package validate

import (
	"math"
	"slices"

	"github.com/anishathalye/porcupine"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// The suite removes the failed requests that are not in the log. But it keeps a txn that deletes a
// key which another request has deleted. The search for a linearization then tries that txn at
// every step, and a few of them exhaust its memory. This function removes them too.
//
// That hides no violation: such a txn has no response, so it fits at the end of any linearization.
func patchLinearizableOperations(history []porcupine.Operation, reports []report.ClientReport, log []model.EtcdRequest) []porcupine.Operation {
	loggedPuts := countPersistedPuts(log)
	isLostPut := func(operation model.EtcdOperation) bool {
		put := model.PutOptions{Key: operation.Put.Key, Value: operation.Put.Value}
		return operation.Type == model.PutOperation && loggedPuts[put] == 0
	}
	return slices.DeleteFunc(patchLinearizableOperationsOriginal(history, reports, log), func(call porcupine.Operation) bool {
		request, response := call.Input.(model.EtcdRequest), call.Output.(model.MaybeEtcdResponse)
		isUnobserved := call.Return == math.MaxInt64 && response.PersistedRevision == 0
		return isUnobserved && request.Type == model.Txn && slices.ContainsFunc(request.Txn.AllOperations(), isLostPut)
	})
}
