using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>Hands out sequence numbers from blocks that this node has durably reserved (R75, R76). Thread-safe.</summary>
/// <remarks>
/// Node n1 reserves 1 to 32 by writing (32, n1, a new id) into the sequence's row. For each call it reads the row, and returns the next
/// number from memory if the row is unchanged. That read is local on the row's leader, so calls are sent there. Any other node may serve
/// too: its reservation changes the row, which invalidates n1's block. It first asks n1 to surrender the block, and continues after the
/// last number that n1 handed out. If n1 does not answer, it continues at 33.
/// <para>When n1 has handed out 16, it moves the end to 48 in the background, and serves 17 to 32 meanwhile (R113).</para>
/// </remarks>
internal sealed class SequenceServer(StoreClient client, PeerBroadcast peers, SharedKey catalogVersion) : IPeerRequestHandler
{
    private const int ForgetAtMin = 1_024, UnknownOutcomesMax = 3;

    private readonly ConcurrentDictionary<long, SequenceBlock> _blocks = new();
    private readonly ConcurrentDictionary<(uint Database, long Id), Definition> _definitions = new();
    private int _forgetAt = ForgetAtMin;

    /// <summary>A sequence's catalog row, with the catalog's version from before it was read, if this node knew that.</summary>
    private sealed record Definition(SharedKey Row, byte[]? Stored, SequenceRule Rule, byte[]? Version);

    /// <summary>Whether this node leads the shard that has the row of a state.</summary>
    public bool Leads(long stateId) => client.Context.IsLocal(_blocks.GetValueOrDefault(stateId)?.Row.Key ?? SequenceState.KeyOf(stateId));

    /// <summary>Takes numbers if that needs no wait and no message.</summary>
    public bool TryTakeNow(SequenceRule rule, SequenceScope scope, long count, out NumberRun numbers)
    {
        numbers = default;
        if (scope == SequenceScope.Committed)
        {
            if (TryResolveNow(rule) is not { } newest)
                return false;
            rule = newest;
        }

        byte[]? stored = null;
        if (!_blocks.TryGetValue(rule.StateId, out SequenceBlock? block)
            || (scope != SequenceScope.Private && (stored = ReadNow(block)) is null) || !block.TryTake(rule, stored, count, out numbers))
            return false;
        if (scope == SequenceScope.Committed && block.BeginExtension(count, peers.NodeId) is { } extension)
            client.Context.Background.Track(ExtendAsync(block, extension));
        return true;
    }

    /// <summary>
    /// Takes the next numbers: fewer than <paramref name="count"/> near the sequence's bound, and none if it is exhausted.
    /// </summary>
    public async ValueTask<NumberRun> TakeAsync(SequenceRule rule, SequenceScope scope, long count, CancellationToken cancellationToken)
    {
        if (TryTakeNow(rule, scope, count, out NumberRun numbers))
            return numbers;
        rule = await ResolveAsync(rule, scope, cancellationToken).ConfigureAwait(false);
        SequenceBlock block = GetBlock(rule.StateId);
        await block.Reserving.WaitAsync(cancellationToken).ConfigureAwait(false);
        NumberRun? taken;
        try
        {
            taken = await block.Row.AskNewest(client.Context).WaitAsync(cancellationToken).ConfigureAwait(false) is { } stored
                && block.TryTake(rule, stored, count, out numbers)
                ? numbers : await ReserveAsync(rule, scope, block, count, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            block.Reserving.Release();
        }

        return taken ?? await TakeAsync(rule, scope, count, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Returns the newest committed definition (R77), or null if that needs a wait or a message.</summary>
    public SequenceRule? TryResolveNow(SequenceRule rule) =>
        _definitions.TryGetValue((rule.Database.Number, rule.Id), out Definition? known) && IsCurrent(known) ? known.Rule : null;

    /// <summary>Returns the definition that applies now (R77).</summary>
    /// <exception cref="SqlException">42P01: the sequence was dropped after the caller's snapshot.</exception>
    public async ValueTask<SequenceRule> ResolveAsync(SequenceRule rule, SequenceScope scope, CancellationToken cancellationToken)
    {
        if (scope != SequenceScope.Committed)
            return rule;
        byte[] key = CatalogRows.KeyOfSequence(rule.Id);
        SharedKey row = _definitions.GetValueOrDefault((rule.Database.Number, rule.Id))?.Row
            ?? new SharedKey(DatabaseTables.Place(rule.Database, key));
        byte[]? version = catalogVersion.TryGet(client.Context, Timestamp.Max, out byte[]? current) ? current : null;
        byte[] stored = await row.AskNewest(client.Context).WaitAsync(cancellationToken).ConfigureAwait(false)
            ?? throw new SqlException(SqlState.UndefinedTable, "the sequence was dropped by another transaction");
        rule = SequenceRule.Of(CatalogBuilder.ToSequence(SystemTables.Sequences.Storage.Read(key, stored), rule.Database));
        _definitions[(rule.Database.Number, rule.Id)] = new Definition(row, stored, rule, version);
        return rule;
    }

    /// <summary>
    /// Returns the sequence's current state. If the node that holds the block does not answer, the end of the block is reported.
    /// </summary>
    public async ValueTask<SequenceState> ReadAsync(SequenceRule rule, CancellationToken cancellationToken)
    {
        // The node may have reserved its next block between our read and our request, so the loop reads again.
        for (SequenceState? before = null; ;)
        {
            byte[] key = SequenceState.KeyOf(rule.StateId);
            (byte[]? value, _) = await client.Context.Reads.AskAsync(key, readAt: null, cancellationToken).ConfigureAwait(false);
            SequenceState stored = SequenceState.Read(rule.StateId, rule.Start, value);
            if (stored.Node is null || stored == before)
                return stored;
            if (await AskLastGivenAsync(rule.StateId, stored, surrenders: false).ConfigureAwait(false) is { } given)
                return new SequenceState(given, IsCalled: true);
            before = stored;
        }
    }

    /// <summary>
    /// Takes a sequence's block from its holder, and returns where the sequence stands. That holds for as long as its row stays as it was
    /// at the timestamp (R122).
    /// </summary>
    public async ValueTask<SequenceState> SurrenderAsync(SequenceRule rule, Timestamp at, CancellationToken cancellationToken)
    {
        byte[] key = SequenceState.KeyOf(rule.StateId);
        (byte[]? value, _) = await client.Context.Reads.AskAsync(key, at, cancellationToken).ConfigureAwait(false);
        SequenceState stored = SequenceState.Read(rule.StateId, rule.Start, value);
        long? given = stored.Node is null ? null : await AskLastGivenAsync(rule.StateId, stored, surrenders: true).ConfigureAwait(false);
        return new SequenceState(given ?? stored.Last, stored.IsCalled);
    }

    /// <summary>Stores a new state, which invalidates the block of whichever node has one.</summary>
    public Task SetAsync(long stateId, SequenceState state, CancellationToken cancellationToken) =>
        SetAsync(stateId, state, SystemTransactions.Options, cancellationToken);

    /// <inheritdoc cref="SetAsync(long, SequenceState, CancellationToken)"/>
    public Task SetAsync(long stateId, SequenceState state, TransactionOptions options, CancellationToken cancellationToken)
    {
        _blocks.GetValueOrDefault(stateId)?.Discard();
        return client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                byte[] key = SequenceState.KeyOf(stateId);
                await transaction.GetForUpdateAsync([key], cancellation).ConfigureAwait(false);
                transaction.Put(key, state.Write());
                return true;
            },
            options, cancellationToken);
    }

    /// <summary>Gives the unused numbers back when the node stops gracefully, so that a restart leaves no gap.</summary>
    public async Task GiveBackAsync(CancellationToken cancellationToken)
    {
        try
        {
            foreach (KeyValuePair<long, SequenceBlock>[] some in _blocks.Where(static each => each.Value.HasNumbers).Chunk(256))
            {
                await client.RunSystemTransactionAsync((transaction, cancellation) => GiveBackAsync(transaction, some, cancellation),
                    options: null, cancellationToken).ConfigureAwait(false);
            }
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The numbers are lost, as in a crash.
        }
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        byte[] message = request.Payload.ToArray();
        if (message[0] == SequenceMessages.LastGiven)
        {
            (long stateId, Guid reservation, bool surrenders) = SequenceMessages.ReadLastGiven(message);
            return _blocks.GetValueOrDefault(stateId)?.FindLastGiven(reservation, surrenders) is { } given
                ? PeerReply.Copy(SequenceMessages.WriteNumber(given)) : PeerReply.Empty;
        }

        if (message[0] != SequenceMessages.Take)
            return PeerReply.Empty;
        (SequenceScope scope, SequenceRule rule, long count) = SequenceMessages.ReadTake(message);
        if (!Leads(rule.StateId))
            return PeerReply.Empty;
        try
        {
            NumberRun numbers = await TakeAsync(rule, scope, count, cancellationToken).ConfigureAwait(false);
            return PeerReply.Copy(SequenceMessages.WriteRun(numbers));
        }
        catch (Exception error) when (error is SqlException || SystemTransactions.IsOutage(error))
        {
            // The requesting node then serves itself, and gets the error directly if it persists.
            return PeerReply.Empty;
        }
    }

    private static async Task<bool> GiveBackAsync(
        ClientTransaction transaction, KeyValuePair<long, SequenceBlock>[] blocks, CancellationToken cancellationToken)
    {
        ReadOnlyMemory<byte>[] keys = [.. blocks.Select(static each => (ReadOnlyMemory<byte>)each.Value.Row.Key)];
        byte[]?[] values = await transaction.GetManyAsync(keys, cancellationToken).ConfigureAwait(false);
        foreach (((long stateId, SequenceBlock block), byte[]? value) in blocks.Zip(values))
        {
            if (SequenceState.Read(stateId, start: 0, value) is { Node: not null } stored
                && block.FindLastGiven(stored.Reservation, surrenders: true) is { } given)
                transaction.Put(block.Row.Key, new SequenceState(given, IsCalled: true).Write());
        }

        return true;
    }

    // Where another node leads the catalog, this node's lease on its version shows that no definition has changed (R81).
    private bool IsCurrent(Definition known) => known.Row.TryGet(client.Context, Timestamp.Max, out byte[]? now)
        ? now.AsSpan().SequenceEqual(known.Stored)
        : known.Version is { } then && catalogVersion.TryGet(client.Context, Timestamp.Max, out now) && now.AsSpan().SequenceEqual(then);

    /// <summary>Reads a block's row if that needs no wait. The block's own extension is no reason to wait (R113).</summary>
    private byte[]? ReadNow(SequenceBlock block) =>
        block.Row.TryGet(client.Context, Timestamp.Max, out byte[]? stored)
        || (block.Extension?.Writer is { } writer && client.Context.Local?.TryGetBeside(block.Row.Key, writer.Id, out stored) == true)
            ? stored : null;

    private async Task ExtendAsync(SequenceBlock block, BlockExtension extension)
    {
        try
        {
            RoundTripCounter.Leave();
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
            if (await client.RunSystemTransactionAsync(WriteAsync, SystemTransactions.Options, client.Context.Stopping)
                .ConfigureAwait(false))
                block.Extend(extension);
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The block keeps its end. The call that finds it empty reserves the next one, and gets the error if it persists.
        }
        finally
        {
            block.Reserving.Release();
        }

        async Task<bool> WriteAsync(ClientTransaction transaction, CancellationToken cancellation)
        {
            byte[]? value = (await transaction.GetForUpdateAsync([block.Row.Key], cancellation).ConfigureAwait(false))[0];
            if (!value.AsSpan().SequenceEqual(extension.Before))
                return false;
            extension.Writer = transaction;
            transaction.Put(block.Row.Key, extension.After);
            return true;
        }
    }

    /// <returns>Null if the sequence has got another state since the rule was resolved.</returns>
    private async Task<NumberRun?> ReserveAsync(
        SequenceRule rule, SequenceScope scope, SequenceBlock block, long count, CancellationToken cancellationToken)
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                (SequenceState reserved, NumberRun? numbers) =
                    await client.RunSystemTransactionAsync(WriteAsync, SystemTransactions.Options, cancellationToken).ConfigureAwait(false);
                return numbers is { Count: > 0 } some ? block.Fill(rule, reserved, some, count) : numbers;
            }
            catch (OutcomeUnknownException error)
            {
                // If the reservation was written, it only leaves a gap. The caller's statement has written nothing.
                if (attempt == UnknownOutcomesMax)
                    throw new ShardUnavailableException("No numbers of the sequence could be reserved. Nothing was written.", error);
            }
        }

        async Task<(SequenceState, NumberRun?)> WriteAsync(ClientTransaction transaction, CancellationToken cancellation)
        {
            byte[]? value = (await transaction.GetForUpdateAsync([block.Row.Key], cancellation).ConfigureAwait(false))[0];

            // A move has deleted the row, and the sequence must not begin again here (R122).
            if (value is null && (await ResolveAsync(rule, scope, cancellation).ConfigureAwait(false)).StateId != rule.StateId)
                return default;
            SequenceState state = SequenceState.Read(rule.StateId, rule.Start, value);
            if (state.Node is not null && await AskLastGivenAsync(rule.StateId, state, surrenders: true).ConfigureAwait(false) is { } given)
                state = new SequenceState(given, IsCalled: true);
            NumberRun numbers = rule.After(state);
            if (numbers.Count == 0)
                return (state, numbers);

            numbers = numbers.Split(Math.Max(count, block.SizeWithin(numbers))).Taken;
            state = new SequenceState(numbers.Last, IsCalled: true) { Node = peers.NodeId, Reservation = client.Context.NextId().ToGuid() };
            transaction.Put(block.Row.Key, state.Write());
            return (state, numbers);
        }
    }

    private async ValueTask<long?> AskLastGivenAsync(long stateId, SequenceState stored, bool surrenders)
    {
        if (stored.Node == peers.NodeId)
            return _blocks.GetValueOrDefault(stateId)?.FindLastGiven(stored.Reservation, surrenders);
        byte[] request = SequenceMessages.WriteLastGiven(stateId, stored.Reservation, surrenders);
        return peers.Others.Any(node => node.NodeId == stored.Node)
            && await peers.AskAsync(stored.Node!, PeerService.SequenceNumbers, request).ConfigureAwait(false) is { Length: > 0 } answer
            ? SequenceMessages.ReadNumber(answer) : null;
    }

    private SequenceBlock GetBlock(long stateId)
    {
        if (_blocks.TryGetValue(stateId, out SequenceBlock? block))
            return block;
        if (_blocks.Count >= _forgetAt)
        {
            // Sequences come and go with temporary tables. Forgetting a block that is still in use would only leave a gap.
            foreach ((long id, SequenceBlock each) in _blocks)
            {
                if (each.Row.TryGet(client.Context, Timestamp.Max, out byte[]? stored) ? stored is null : each.Reserving.CurrentCount > 0)
                    _blocks.TryRemove(id, out _);
            }

            _definitions.Clear();
            _forgetAt = Math.Max(ForgetAtMin, 2 * _blocks.Count);
        }

        return _blocks.GetOrAdd(stateId, static id => new SequenceBlock(id));
    }
}
