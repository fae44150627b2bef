using ShardForge.Common;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.History;

/// <summary>
/// Takes and renews holds, which keep old versions from being collected beyond the history window, for example during a backup. A hold
/// outlives the node that took it.
/// </summary>
/// <remarks><code>
/// write the hold to the metadata group ─► every shard confirms the new list ─► no history limit is above the hold ─► it is in force
/// </code>
/// Without the confirmation, a history limit computed before the hold could still arrive and collect the held versions (R54).
/// </remarks>
internal sealed class HistoryHolds(StoreClient client)
{
    private const int AttemptsMax = 10;

    private readonly TransactionContext _context = client.Context;

    /// <summary>Whether lost shards need not confirm a hold (R274). If one collects held versions, a reader there gets an error.</summary>
    public bool SkipsLostShards { get; init; }

    private HoldList List => _context.Holds ?? throw new InvalidOperationException("This node has no list of holds.");

    /// <summary>Takes a hold on history.</summary>
    /// <param name="name">The hold's name. An existing hold of that name is replaced.</param>
    /// <param name="at">The timestamp from which history is kept, or null for now.</param>
    /// <param name="reason">What the hold is for, as shown to administrators.</param>
    /// <param name="life">How long the hold lasts unless it is renewed.</param>
    /// <param name="cancellationToken">Ends the wait. The hold may have been taken, and then expires by itself.</param>
    /// <exception cref="HistoryGoneException">Versions as of that timestamp may already have been collected.</exception>
    public async Task<HistoryHold> TakeAsync(string name, Timestamp? at, string reason, TimeSpan life, CancellationToken cancellationToken)
    {
        for (int attempt = 1; ; attempt++)
        {
            Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
            HistoryHold hold = new(name, HoldKind.History, at ?? now, List.NodeId, reason, now, Later(now, life));
            ulong number = await SetAsync(
                new SetHoldCommand(hold, now, IsRenewal: false, Drops: ""), cancellationToken).ConfigureAwait(false)
                ?? throw new InvalidOperationException($"A new hold {name} was refused as if it had been renewed.");
            Timestamp limit = await ConfirmAsync(number, cancellationToken).ConfigureAwait(false);
            if (limit <= hold.At)
                return hold;
            if (at is null && attempt < AttemptsMax)
                continue;
            await DropAsync(name, cancellationToken).ConfigureAwait(false);
            throw new HistoryGoneException(
                $"History is kept from {limit.Time:O} on, and {hold.At.Time:O} is before that. Nothing is held.");
        }
    }

    /// <summary>Extends a hold, and optionally weakens it to keep only tombstones.</summary>
    /// <param name="hold">The current hold.</param>
    /// <param name="life">How long the hold lasts from now.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <param name="asDeletes">If not null, the hold takes this name, replaces any hold of that name, and keeps only tombstones
    /// (R55).</param>
    /// <returns>The renewed hold, or null if it had already expired (R56).</returns>
    public async Task<HistoryHold?> RenewAsync(
        HistoryHold hold, TimeSpan life, CancellationToken cancellationToken, string? asDeletes = null)
    {
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        HistoryHold renewed = hold with { Expires = Later(now, life) };
        SetHoldCommand command = asDeletes is null
            ? new(renewed, now, IsRenewal: true, Drops: "")
            : new(renewed = renewed with { Name = asDeletes, Kind = HoldKind.Deletes }, now, IsRenewal: false, Drops: hold.Name);
        if (await SetAsync(command, cancellationToken).ConfigureAwait(false) is not { } number)
            return null;
        await ConfirmAsync(number, cancellationToken).ConfigureAwait(false);
        return renewed;
    }

    /// <summary>All holds of the cluster, as far as this node knows.</summary>
    public IReadOnlyList<HistoryHold> All => List.All;

    public async ValueTask DropAsync(string name, CancellationToken cancellationToken) =>
        await ChangeAsync(name, token => List.DropAsync(name, token), cancellationToken).ConfigureAwait(false);

    /// <summary>Posts a notice that every node lists among its problems until <see cref="DropAsync"/> removes it.</summary>
    public async Task PostNoticeAsync(string name, string text, CancellationToken cancellationToken)
    {
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        HistoryHold notice = new(name, HoldKind.Notice, now, List.NodeId, text, now, Timestamp.Max);
        await SetAsync(new SetHoldCommand(notice, now, IsRenewal: false, Drops: ""), cancellationToken).ConfigureAwait(false);
    }

    private Task<ulong?> SetAsync(SetHoldCommand command, CancellationToken cancellationToken) =>
        ChangeAsync(command.Hold.Name, token => List.SetAsync(command, token), cancellationToken);

    private async Task<T> ChangeAsync<T>(string name, Func<CancellationToken, ValueTask<T>> change, CancellationToken cancellationToken)
    {
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        try
        {
            return await change(deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"The metadata group did not confirm a change of the hold {name} within {deadline.Limit.TotalSeconds:0.###} s."
                + $"{_context.Router.Problems} Try again.",
                error);
        }
    }

    // Repeats until all shards of one unchanged map have confirmed. Otherwise the new half of a concurrent split could be missed.
    private async Task<Timestamp> ConfirmAsync(ulong number, CancellationToken cancellationToken)
    {
        while (true)
        {
            ShardRoute[] lost = SkipsLostShards && _context.Router.Maps.Current is { } known
                ? await SilentShards.FindAsync(_context, known.Shards.Where(static shard => !shard.Slots.Contains(Slot.OfCatalog)),
                    cancellationToken).ConfigureAwait(false)
                : [];
            using Deadline deadline = _context.StartDeadline(cancellationToken);
            ShardMap map = await _context.Router.GetMapAsync(deadline).ConfigureAwait(false);
            ShardResponse[] answers = await Task.WhenAll(
                map.Shards.Where(shard => !Array.Exists(lost, each => each.Shard == shard.Shard))
                    .Select(shard => ConfirmAsync(shard, number, deadline))).ConfigureAwait(false);
            if (ReferenceEquals(map, _context.Router.Maps.Current))
                return new Timestamp(answers.Max(static answer => answer.Timestamp.Value));
        }
    }

    private Task<ShardResponse> ConfirmAsync(ShardRoute shard, ulong number, Deadline deadline)
    {
        TransactionRequest request = new()
        {
            Question = TransactionRequestKind.HeldLimit,
            Transaction = new OperationId(number, 0),
            Keys = [],
            Timestamp = default,
        };
        return _context.Router.ReadAsync(request, (_, map) => map.Find(shard.Shard), deadline).AsTask();
    }

    private static Timestamp Later(Timestamp now, TimeSpan life) =>
        new(now.Value + ((ulong)life.TotalMilliseconds << Timestamp.CounterBits));
}
