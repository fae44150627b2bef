using Google.Protobuf;
using Grpc.Core;
using ShardForge.TiKv.Protocol;

namespace ShardForge.Tests.TiKv;

/// <summary>The RawKV calls of an official client, with text for keys and values. Go sends most of them in a stream.</summary>
internal sealed class RawClient(ClusterClient cluster) : IDisposable
{
    /// <summary>The URL of the gateway that gave the last answer.</summary>
    public string LastUrl => $"http://{cluster.LastStore}";

    public string ColumnFamily { get; set; } = "";

    public static async Task<RawClient> ConnectAsync(Language language, string seed)
    {
        ClusterClient cluster = new(language);
        await cluster.StartAsync(seed);
        return new RawClient(cluster);
    }

    public static ByteString Bytes(string text) => ByteString.CopyFromUtf8(text);

    public static string[] Show(PairsResponse found) =>
        [.. found.Pairs.Select(static pair => $"{pair.Key.ToStringUtf8()}={pair.Value.ToStringUtf8()}")];

    public async Task<string?> GetAsync(string key)
    {
        (RawGetResponse found, _) = await SendAsync(Bytes(key), context => new() { RawGet = Key(context, key) },
            static (store, request) => store.RawGetAsync(request.RawGet), static answer => answer.RawGet);
        return found.NotFound ? null : found.Value.ToStringUtf8();
    }

    public async Task<string[]> BatchGetAsync(params string[] keys) =>
        Show((await SendAsync(Bytes(keys[0]), context => new() { RawBatchGet = Keys(context, keys) },
            static (store, request) => store.RawBatchGetAsync(request.RawBatchGet), static answer => answer.RawBatchGet)).Response);

    public Task PutAsync(string key, string value, ulong ttl = 0) => SendAsync(Bytes(key),
        context => new() { RawPut = new() { Context = context, Cf = ColumnFamily, Key = Bytes(key), Value = Bytes(value), Ttl = ttl } },
        static (store, request) => store.RawPutAsync(request.RawPut), static answer => answer.RawPut);

    /// <summary>Writes each key with its capitals as the value.</summary>
    public Task BatchPutAsync(string[] keys, params ulong[] ttls)
    {
        KvPair[] pairs = [.. keys.Select(static key => new KvPair { Key = Bytes(key), Value = Bytes(key.ToUpperInvariant()) })];
        return SendAsync(pairs[0].Key, context => new() { RawBatchPut = new() { Context = context, Pairs = { pairs }, Ttls = { ttls } } },
            static (store, request) => store.RawBatchPutAsync(request.RawBatchPut), static answer => answer.RawBatchPut);
    }

    public Task DeleteAsync(string key) => SendAsync(Bytes(key), context => new() { RawDelete = Key(context, key) },
        static (store, request) => store.RawDeleteAsync(request.RawDelete), static answer => answer.RawDelete);

    public Task BatchDeleteAsync(params string[] keys) => SendAsync(Bytes(keys[0]),
        context => new() { RawBatchDelete = Keys(context, keys) },
        static (store, request) => store.RawBatchDeleteAsync(request.RawBatchDelete), static answer => answer.RawBatchDelete);

    public Task DeleteRangeAsync(string start, string end) => SendAsync(Bytes(start),
        context => new() { RawDeleteRange = new() { Context = context, StartKey = Bytes(start), EndKey = Bytes(end) } },
        static (store, request) => store.RawDeleteRangeAsync(request.RawDeleteRange), static answer => answer.RawDeleteRange);

    /// <summary>Scans region by region. The Rust client does not stop after the last region, as the others do.</summary>
    public async Task<string[]> ScanAsync(string lower, string upper, int limit, bool isReverse = false, bool isKeyOnly = false)
    {
        List<string> pairs = [];
        for (ByteString from = Bytes(lower), to = Bytes(upper); pairs.Count < limit;)
        {
            RawScanRequest scan = new() { Limit = (uint)(limit - pairs.Count), Reverse = isReverse, KeyOnly = isKeyOnly };
            scan.Cf = ColumnFamily;
            (scan.StartKey, scan.EndKey) = isReverse ? (to, from) : (from, to);
            (PairsResponse found, Region region) = await SendAsync(from, context => new() { RawScan = new(scan) { Context = context } },
                static (store, request) => store.RawScanAsync(request.RawScan), static answer => answer.RawScan);
            pairs.AddRange(Show(found));
            from = region.EndKey;
            if ((from.IsEmpty && cluster.Language != Language.Rust) || (!to.IsEmpty && to.Span.SequenceCompareTo(from.Span) <= 0))
                break;
        }

        return [.. pairs];
    }

    public async Task<string[]> BatchScanAsync(uint eachLimit, bool isReverse, params (string Start, string End)[] ranges)
    {
        RawBatchScanRequest scan = new()
        {
            EachLimit = eachLimit,
            Reverse = isReverse,
            Ranges = { ranges.Select(static range => new RawRange { StartKey = Bytes(range.Start), EndKey = Bytes(range.End) }) },
        };
        return Show((await SendAsync(scan.Ranges[0].StartKey, context => new() { RawBatchScan = new(scan) { Context = context } },
            static (store, request) => store.RawBatchScanAsync(request.RawBatchScan), static answer => answer.RawBatchScan)).Response);
    }

    public async Task<ulong?> GetTtlAsync(string key)
    {
        (RawGetKeyTtlResponse found, _) =
            await cluster.SendAsync(Bytes(key), (to, context) => to.Store.RawGetKeyTTLAsync(Key(context, key)).ResponseAsync);
        return found.NotFound ? null : found.Ttl;
    }

    /// <summary>Null stands for an absent key, in the arguments and in the result.</summary>
    public async Task<(bool Succeeded, string? Previous)> SwapAsync(string key, string? expected, string? value, ulong ttl = 0)
    {
        (RawCasResponse answer, _) = await cluster.SendAsync(Bytes(key), (to, context) => to.Store.RawCompareAndSwapAsync(new()
        {
            Context = context,
            Key = Bytes(key),
            PreviousNotExist = expected is null,
            PreviousValue = Bytes(expected ?? ""),
            Delete = value is null,
            Value = Bytes(value ?? ""),
            Ttl = ttl,
        }).ResponseAsync);
        return (answer.Succeed, answer.PreviousNotExist ? null : answer.PreviousValue.ToStringUtf8());
    }

    public void Dispose() => cluster.Dispose();

    private KeyRequest Key(RequestContext context, string key) => new() { Context = context, Cf = ColumnFamily, Key = Bytes(key) };

    private KeysRequest Keys(RequestContext context, string[] keys) =>
        new() { Context = context, Cf = ColumnFamily, Keys = { keys.Select(Bytes) } };

    private Task<(T Response, Region Region)> SendAsync<T>(ByteString key, Func<RequestContext, BatchedRequest> create,
        Func<Tikv.TikvClient, BatchedRequest, AsyncUnaryCall<T>> call, Func<BatchedResponse, T> unpack)
        where T : IMessage => cluster.SendAsync(key, async (to, context) =>
            cluster.Language == Language.Go ? unpack(await to.Batches.RunAsync(create(context))) : await call(to.Store, create(context)));
}
