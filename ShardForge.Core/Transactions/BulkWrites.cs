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

    private async Task StartAsync(Part part, CancellationToken cancellationToken)
    {
        while (_underWay.Count >= PartsInFlightMax)
        {
            Task ended = await Task.WhenAny(_underWay).ConfigureAwait(false);
            _underWay.Remove(ended);
            await ended.ConfigureAwait(false);
        }

        cancellationToken.ThrowIfCancellationRequested();
        _underWay.Add(WriteAsync(part, cancellationToken));
    }

    private async Task WriteAsync(Part part, CancellationToken cancellationToken)
    {
        using Deadline deadline = context.StartCallOf(IsPatient, TimeSpan.MaxValue, cancellationToken);
        CallGate calls = context.Gates.Of(part.Bytes);
        await calls.EnterAsync(part.Bytes, deadline).ConfigureAwait(false);
        try
        {
            await BatchCommit.RunAsync(context, part.TakeWrites(), deadline.Remaining, IsPatient, cancellationToken).ConfigureAwait(false);
            Interlocked.Add(ref _written, part.Count);
        }
        finally
        {
            calls.Leave(part.Bytes);
        }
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
