using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>Writes any number of keys in parts of one shard each: every part is atomic, the whole is not. For one call.</summary>
/// <remarks>Memory: the parts under way, and for each shard one that is being filled. A shard that is split meanwhile: the part goes over
/// both, as any batch.</remarks>
/// <param name="context">What the transactions of the node share.</param>
internal sealed class BulkWrites(TransactionContext context)
{
    public const int LargePartKeys = 10_000, LargePartBytes = 1024 * 1024;

    private static readonly TimeSpan s_packedWait = TimeSpan.FromSeconds(2);

    private readonly List<Task> _underWay = [];
    private readonly Dictionary<ShardId, Part> _filling = [];
    private long _written;

    /// <summary>A shard's log is busy with two large parts; more only wait there.</summary>
    public int PartsInFlightMax { get; init; } = 4;

    /// <summary>When a part is full.</summary>
    public int PartKeysMax { get; init; } = LargePartKeys;

    /// <summary>The same in bytes. What is below some 100 KiB costs the garbage collector far less.</summary>
    public int PartBytesMax { get; init; } = LargePartBytes;

    /// <summary>See <see cref="TransactionOptions.IsPatient"/>.</summary>
    public bool IsPatient { get; init; }

    /// <summary>Keys of the parts that are acknowledged.</summary>
    public long Written => Interlocked.Read(ref _written);

    /// <summary>Adds a write; waits while too many parts are under way.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public ValueTask AddAsync(in KeyWrite write, CancellationToken cancellationToken)
    {
        ShardId shard = context.Router.Maps.Current!.Find(write.Key.Span).Shard;
        if (!_filling.TryGetValue(shard, out Part? part))
            _filling.Add(shard, part = new Part());
        part.Add(write);
        if (part.Count < PartKeysMax && part.Bytes < PartBytesMax)
            return default;
        _filling.Remove(shard);
        return new ValueTask(StartAsync(part, cancellationToken));
    }

    /// <summary>Adds a whole part, all of whose keys a route has; waits while too many are under way.</summary>
    public Task AddAsync(PackedWrites packed, ShardRoute route, CancellationToken cancellationToken) =>
        StartAsync(packed.Count, packed.Bytes, deadline => SendAsync(packed, route, deadline, cancellationToken), cancellationToken);

    /// <summary>Sends what is left, and waits until all of it is acknowledged.</summary>
    public async Task FlushAsync(CancellationToken cancellationToken)
    {
        Part[] rest = [.. _filling.Values];
        _filling.Clear();
        foreach (Part part in rest)
            await StartAsync(part, cancellationToken).ConfigureAwait(false);
        await EndAsync().ConfigureAwait(false);
    }

    /// <summary>
    /// Waits for what is under way, also after an error: nothing of a call goes on behind its caller, but for what was cancelled.
    /// </summary>
    public async Task EndAsync()
    {
        Task[] underWay = [.. _underWay];
        _underWay.Clear();
        await Task.WhenAll(underWay).ConfigureAwait(false);
    }

    private Task StartAsync(Part part, CancellationToken cancellationToken) =>
        StartAsync(part.Count, part.Bytes, deadline => SendAsync(part.TakeWrites(), deadline, cancellationToken), cancellationToken);

    private async Task StartAsync(int count, long bytes, Func<Deadline, ValueTask> send, CancellationToken cancellationToken)
    {
        while (_underWay.Count >= PartsInFlightMax)
        {
            Task ended = await Task.WhenAny(_underWay).ConfigureAwait(false);
            _underWay.Remove(ended);
            await ended.ConfigureAwait(false);
        }

        cancellationToken.ThrowIfCancellationRequested();
        _underWay.Add(WriteAsync(count, bytes, send, cancellationToken));
    }

    private async Task WriteAsync(int count, long bytes, Func<Deadline, ValueTask> send, CancellationToken cancellationToken)
    {
        using Deadline deadline = context.StartCallOf(IsPatient, TimeSpan.MaxValue, cancellationToken);
        CallGate calls = context.Gates.Of(bytes);
        await calls.EnterAsync(bytes, deadline).ConfigureAwait(false);
        try
        {
            await send(deadline).ConfigureAwait(false);
            Interlocked.Add(ref _written, count);
        }
        finally
        {
            calls.Leave(bytes);
        }
    }

    private ValueTask SendAsync(KeyWrite[] writes, Deadline deadline, CancellationToken cancellationToken) =>
        BatchCommit.RunAsync(context, writes, deadline.Remaining, IsPatient, cancellationToken);

    // Whatever has become of a packed write that is not acknowledged: if it is in the log, it is there before the batch, with the same
    // values.
    private async ValueTask SendAsync(PackedWrites packed, ShardRoute route, Deadline deadline, CancellationToken cancellationToken)
    {
        if (context.Local?.FindLeader(route.Shard) is { } leader)
        {
            WriteRequest request = new()
            {
                Id = context.NextId(),
                KnownTimestamp = context.Timestamps.LastKnown,
                Writes = [packed.WriteAt(0)],
                Packed = packed,
            };

            // A leader that is cut off does not learn what became of its entry.
            using Deadline attempt = context.StartCall(s_packedWait, deadline.Token);
            ShardCall call = new(route.Shard, route.Epoch, request);
            if (await leader.ExecuteAsync(call, attempt.Token).ConfigureAwait(false) is { Status: ShardStatus.Ok })
                return;
        }

        await SendAsync(packed.Unpack(), deadline, cancellationToken).ConfigureAwait(false);
    }

    private sealed class Part
    {
        // As many as a small part has: handed over as they are then.
        private KeyWrite[] _writes = new KeyWrite[1_000];

        public int Count { get; private set; }

        public long Bytes { get; private set; }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void Add(in KeyWrite write)
        {
            if (Count == _writes.Length)
                Array.Resize(ref _writes, 2 * Count);
            _writes[Count++] = write;
            Bytes += write.Key.Length + (write.Value?.Length ?? 0);
        }

        /// <summary>All that were added. Nothing is added any more.</summary>
        public KeyWrite[] TakeWrites()
        {
            Array.Resize(ref _writes, Count);
            return _writes;
        }
    }
}
