using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Store;

/// <summary>A RawKV command, which arrives as a call of its own or in a <c>BatchCommands</c> stream.</summary>
internal sealed record RawMethod<TRequest, TResponse>(string Name, Func<RawStore, TRequest, Command, ValueTask<TResponse>> RunAsync);

/// <summary>All RawKV commands, by the names of their gRPC methods.</summary>
internal static class RawMethods
{
    public static readonly RawMethod<KeyRequest, RawGetResponse> Get =
        new("RawGet", static (store, request, command) => store.GetAsync(request, command));

    public static readonly RawMethod<KeysRequest, PairsResponse> BatchGet =
        new("RawBatchGet", static (store, request, command) => store.BatchGetAsync(request, command));

    public static readonly RawMethod<KeyRequest, RawGetKeyTtlResponse> GetKeyTtl =
        new("RawGetKeyTTL", static (store, request, command) => store.GetKeyTtlAsync(request, command));

    public static readonly RawMethod<RawScanRequest, PairsResponse> Scan =
        new("RawScan", static (store, request, command) => store.ScanAsync(request, command));

    public static readonly RawMethod<RawBatchScanRequest, PairsResponse> BatchScan =
        new("RawBatchScan", static (store, request, command) => store.BatchScanAsync(request, command));

    public static readonly RawMethod<RawChecksumRequest, RawChecksumResponse> Checksum =
        new("RawChecksum", static (store, request, command) => store.ChecksumAsync(request, command));

    public static readonly RawMethod<RawPutRequest, WriteResponse> Put =
        new("RawPut", static (store, request, command) => store.PutAsync(request, command));

    public static readonly RawMethod<RawBatchPutRequest, WriteResponse> BatchPut =
        new("RawBatchPut", static (store, request, command) => store.BatchPutAsync(request, command));

    public static readonly RawMethod<KeyRequest, WriteResponse> Delete =
        new("RawDelete", static (store, request, command) => store.DeleteAsync(request, command));

    public static readonly RawMethod<KeysRequest, WriteResponse> BatchDelete =
        new("RawBatchDelete", static (store, request, command) => store.BatchDeleteAsync(request, command));

    public static readonly RawMethod<RawDeleteRangeRequest, WriteResponse> DeleteRange =
        new("RawDeleteRange", static (store, request, command) => store.DeleteRangeAsync(request, command));

    public static readonly RawMethod<RawCasRequest, RawCasResponse> CompareAndSwap =
        new("RawCompareAndSwap", static (store, request, command) => store.CompareAndSwapAsync(request, command));
}
