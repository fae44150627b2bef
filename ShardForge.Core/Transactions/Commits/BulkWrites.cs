using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>Writes any number of keys as single-shard batches (parts). Each part is atomic; the whole is not. Used for one call.</summary>
/// <remarks>
/// Memory is bounded by the parts in flight, plus one part per shard that is being filled. If a shard is split meanwhile, its part commits
/// over both halves like any other batch.
/// </remarks>
/// <param name="context">The node's transaction context.</param>
internal sealed class BulkWrites(TransactionContext context)
{
    public const int LargePartKeys = 10_000, LargePartBytes = 1024 * 1024;

    private static readonly TimeSpan s_fillWait = TimeSpan.FromSeconds(2);

    private readonly List<Task> _underWay = [];
    private readonly Dictionary<ShardId, Part> _filling = [];
    private long _written;

    /// <summary>The limit on parts in flight. Two large parts keep a shard's log busy, and further ones only queue there.</summary>
    public int PartsInFlightMax { get; init; } = 4;

    /// <summary>The number of keys at which a part is sent.</summary>
    public int PartKeysMax { get; init; } = LargePartKeys;

    /// <summary>The size in bytes at which a part is sent. Parts below about 100 KiB cost the garbage collector far less.</summary>
    public int PartBytesMax { get; init; } = LargePartBytes;

    /// <summary>See <see cref="TransactionOptions.IsPatient"/>.</summary>
    public bool IsPatient { get; init; }

    /// <summary>The number of keys in the acknowledged parts.</summary>
    public long Written => Interlocked.Read(ref _written);

    /// <summary>Adds a write, and waits while too many parts are in flight.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public ValueTask AddAsync(in KeyWrite write, CancellationToken cancellationToken)
    {
        ShardId shard = context.Router.Maps.Current!.Find(write.Key.Span).Shard;
        if (!_filling.TryGetValue(shard, out Part? part))
            _filling.Add(shard, part = new Part());
        part.Entries.Add(write);
        part.Bytes += write.Key.Length + (write.Value?.Length ?? 0);
        if (part.Entries.Count < PartKeysMax && part.Bytes < PartBytesMax)
            return default;
        _filling.Remove(shard);
        return new ValueTask(StartAsync(part, cancellationToken));
    }

    /// <summary>Adds a fill of one shard (R58), and waits while too many parts are in flight.</summary>
    public Task AddAsync(WriteRun fill, ShardRoute route, CancellationToken cancellationToken) =>
        StartAsync(fill.Length, fill.CountBytes(), deadline => SendAsync(fill, route, deadline, cancellationToken), cancellationToken);

    /// <summary>Sends the remaining writes, and waits until all parts are acknowledged.</summary>
    public async Task FlushAsync(CancellationToken cancellationToken)
    {
        Part[] rest = [.. _filling.Values];
        _filling.Clear();
        foreach (Part part in rest)
            await StartAsync(part, cancellationToken).ConfigureAwait(false);
        await EndAsync().ConfigureAwait(false);
    }

    /// <summary>Waits for the parts in flight. Call this after an error too, so that only cancelled writes can outlive the call.</summary>
    public async Task EndAsync()
    {
        Task[] underWay = [.. _underWay];
        _underWay.Clear();
        await Task.WhenAll(underWay).ConfigureAwait(false);
    }

    private Task StartAsync(Part part, CancellationToken cancellationToken) =>
        StartAsync(part.Entries.Count, part.Bytes, deadline => SendAsync(part.Entries.Run, deadline, cancellationToken), cancellationToken);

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
        using AdmissionTicket? ticket = await context.Gate.EnterAsync(AdmissionKind.Internal, bytes, deadline).ConfigureAwait(false);
        await send(deadline).ConfigureAwait(false);
        Interlocked.Add(ref _written, count);
    }

    private ValueTask SendAsync(WriteRun writes, Deadline deadline, CancellationToken cancellationToken) =>
        BatchCommit.RunAsync(context, writes, deadline.Remaining, IsPatient, cancellationToken);

    // An unacknowledged fill is repeated as an ordinary batch. That is safe: if the fill reached the log, it precedes the batch and has the
    // same values.
    private async ValueTask SendAsync(WriteRun fill, ShardRoute route, Deadline deadline, CancellationToken cancellationToken)
    {
        if (context.Local?.FindLeader(route.Shard) is { } leader)
        {
            // The leader evaluates on the caller's thread, and the parts of one shard should not take turns for that.
            await ThreadPoolYield.Wait();
            WriteRequest request = new()
            {
                Id = context.NextId(),
                KnownTimestamp = context.Timestamps.LastKnown,
                Writes = fill,
                IsFill = true,
            };

            // Bound the wait, because a leader that is cut off never learns the outcome of its entry.
            using Deadline attempt = context.StartCall(s_fillWait, deadline.Token);
            ShardCall call = new(route.Shard, route.Epoch, request);
            if (await leader.ExecuteAsync(call, attempt.Token).ConfigureAwait(false) is { Status: ShardStatus.Ok })
                return;
        }

        await SendAsync(fill, deadline, cancellationToken).ConfigureAwait(false);
    }

    private sealed class Part
    {
        public EntryBuffer Entries { get; } = new(expectedCount: 0, expectedBytes: 1_024);

        public long Bytes { get; set; }
    }
}
