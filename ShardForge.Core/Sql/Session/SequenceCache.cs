using System.Buffers.Binary;
using System.Collections.Concurrent;
using ShardForge.Network;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Numbers of sequences, taken from the store in blocks. One for a node.</summary>
/// <remarks>A block is taken by a transaction of its own, so a rollback gives no number back. Numbers that a node has taken and not given
/// are lost when it stops; with several nodes, the
/// numbers are not in the order of the calls.</remarks>
internal sealed class SequenceCache(StoreClient client, PeerBroadcast peers) : IPeerRequestHandler
{
    // At first as many numbers as PostgreSQL may lose in a crash; later an eighth of those that this node has given.
    private const int BlockNumbersMin = 32, BlockNumbersMax = 16_384;

    private readonly ConcurrentDictionary<long, Block> _blocks = new();

    public ValueTask<long> NextAsync(Sequence sequence, CancellationToken cancellationToken)
    {
        Block block = _blocks.GetOrAdd(sequence.StateId, static _ => new Block());
        return block.TryTake(sequence, out long number) ? new(number) : RefillAsync(sequence, block, cancellationToken);
    }

    /// <summary>Stores a state that nobody has used yet.</summary>
    public Task CreateAsync(Sequence sequence, long first, CancellationToken cancellationToken) =>
        ChangeAsync(sequence, _ => new SequenceState(first, IsCalled: false), cancellationToken);

    /// <summary>A node that cannot be reached goes on giving the numbers that it has taken.</summary>
    public async Task SetAsync(Sequence sequence, SequenceState state, CancellationToken cancellationToken)
    {
        await ChangeAsync(sequence, _ => state, cancellationToken).ConfigureAwait(false);
        _blocks.TryRemove(sequence.StateId, out _);
        byte[] request = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(request, sequence.StateId);
        await peers.AskAsync(PeerService.Sequences, request).ConfigureAwait(false);
    }

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        _blocks.TryRemove(BinaryPrimitives.ReadInt64LittleEndian(request.Payload.Span), out _);
        return new(PeerReply.Empty);
    }

    /// <summary>Exact where this node has the newest block; else the end of that block.</summary>
    public async ValueTask<SequenceState> ReadAsync(Sequence sequence, CancellationToken cancellationToken)
    {
        (byte[]? value, _) = await client.Context.Reads.AskAsync(SequenceState.KeyOf(sequence.StateId), readAt: null, cancellationToken)
            .ConfigureAwait(false);
        SequenceState state = SequenceState.Read(sequence, value);
        return _blocks.TryGetValue(sequence.StateId, out Block? block) ? WithoutUnused(state, block.Peek(empties: false)) : state;
    }

    private static SequenceState WithoutUnused(SequenceState state, (long Given, long End) block) =>
        state.IsCalled && state.Last == block.End ? state with { Last = block.Given } : state;

    private async ValueTask<long> RefillAsync(Sequence sequence, Block block, CancellationToken cancellationToken)
    {
        await block.Turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            if (block.TryTake(sequence, out long first))
                return first;

            // Numbers are left where the definition has changed. They go back, unless another node has taken later ones.
            (long, long) unused = block.Peek(empties: true);
            long wanted = Math.Max(sequence.Cache, Math.Clamp(block.GivenCount / 8, BlockNumbersMin, BlockNumbersMax));
            SequenceState taken = await ChangeAsync(sequence, Take, cancellationToken).ConfigureAwait(false);
            block.Refill(sequence, first, taken.Last);
            return first;

            SequenceState Take(SequenceState stored)
            {
                SequenceState state = WithoutUnused(stored, unused);
                Int128 next = (Int128)state.Last + (state.IsCalled ? sequence.Increment : 0);
                first = next >= sequence.Min && next <= sequence.Max ? (long)next
                    : sequence.IsCycle ? sequence.Increment > 0 ? sequence.Min : sequence.Max : throw Exhausted(sequence);
                Int128 more = ((Int128)(sequence.Increment > 0 ? sequence.Max : sequence.Min) - first) / sequence.Increment;
                return new SequenceState((long)(first + (Int128.Min(more, wanted - 1) * sequence.Increment)), IsCalled: true);
            }
        }
        finally
        {
            block.Turn.Release();
        }
    }

    private Task<SequenceState> ChangeAsync(Sequence sequence, Func<SequenceState, SequenceState> change,
        CancellationToken cancellationToken) =>
        client.RunInTransactionAsync(
            async (transaction, cancellation) =>
            {
                byte[] key = SequenceState.KeyOf(sequence.StateId);
                byte[]? stored = (await transaction.GetForUpdateAsync([key], cancellation).ConfigureAwait(false))[0];
                SequenceState state = change(SequenceState.Read(sequence, stored));
                transaction.Put(key, state.Write());
                return state;
            },
            JobRows.Options, cancellationToken);

    private static SqlException Exhausted(Sequence sequence) => sequence.Increment > 0
        ? new SqlException(RuntimeState.SequenceLimit, $"nextval: reached maximum value of sequence \"{sequence.Name}\" ({sequence.Max})")
        : new SqlException(RuntimeState.SequenceLimit, $"nextval: reached minimum value of sequence \"{sequence.Name}\" ({sequence.Min})");

    private sealed class Block
    {
        private readonly Lock _gate = new();
        private (long Increment, long Min, long Max) _rule;
        private long _given, _end;

        public long GivenCount { get; private set; }

        /// <summary>Held by whoever asks the store.</summary>
        public SemaphoreSlim Turn { get; } = new(1, 1);

        public bool TryTake(Sequence sequence, out long number)
        {
            lock (_gate)
            {
                number = 0;
                if (_given == _end || _rule != (sequence.Increment, sequence.Min, sequence.Max))
                    return false;
                number = _given += sequence.Increment;
                GivenCount++;
                return true;
            }
        }

        public (long Given, long End) Peek(bool empties)
        {
            lock (_gate)
            {
                (long, long) rest = (_given, _end);
                if (empties)
                    _end = _given;
                return rest;
            }
        }

        public void Refill(Sequence sequence, long given, long end)
        {
            lock (_gate)
                (_rule, _given, _end) = ((sequence.Increment, sequence.Min, sequence.Max), given, end);
        }
    }
}

/// <summary>The sequences as one session uses them: it remembers what it got.</summary>
internal sealed class SessionSequences(SequenceCache cache) : ISequences
{
    private readonly Dictionary<long, long> _last = [];
    private long? _lastSequence;

    public async ValueTask<long> NextAsync(Sequence sequence, CancellationToken cancellationToken)
    {
        long number = await cache.NextAsync(sequence, cancellationToken).ConfigureAwait(false);
        (_lastSequence, _last[sequence.Id]) = (sequence.Id, number);
        return number;
    }

    public async ValueTask SetAsync(Sequence sequence, SequenceState state, CancellationToken cancellationToken)
    {
        if (state.Last < sequence.Min || state.Last > sequence.Max)
        {
            throw new SqlException("22003",
                $"setval: value {state.Last} is out of bounds for sequence \"{sequence.Name}\" ({sequence.Min}..{sequence.Max})");
        }

        await cache.SetAsync(sequence, state, cancellationToken).ConfigureAwait(false);
        if (state.IsCalled)
            _last[sequence.Id] = state.Last;
    }

    /// <summary>So that the next user of a pooled connection is not told the numbers of the last one.</summary>
    public void Forget()
    {
        _last.Clear();
        _lastSequence = null;
    }

    public long GetCurrent(Sequence? sequence)
    {
        if (sequence is null)
        {
            return _lastSequence is { } id
                ? _last[id] : throw new SqlException(RuntimeState.NotInRequiredState, "lastval is not yet defined in this session");
        }

        return _last.TryGetValue(sequence.Id, out long number)
            ? number
            : throw new SqlException(RuntimeState.NotInRequiredState,
                $"currval of sequence \"{sequence.Name}\" is not yet defined in this session");
    }
}
