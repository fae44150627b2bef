using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>Keeps history for as long as somebody needs it, beyond the history window and the life of this node.</summary>
/// <remarks><code>
/// write the hold into the metadata group ─► every shard confirms the list that has it ─► no limit is above its moment ─► now it keeps what it says
/// </code>
/// Without the confirmation, a limit that was on its way before the hold could still arrive, and take what it is there for (R54).</remarks>
internal sealed class HistoryHolds(StoreClient client)
{
    private const int AttemptsMax = 10;

    private readonly TransactionContext _context = client.Context;

    private HoldList List => _context.Holds ?? throw new InvalidOperationException("This node has no list of holds.");

    /// <summary>Takes a hold on history.</summary>
    /// <param name="name">Another one of that name ends.</param>
    /// <param name="at">From when on; null: from now on.</param>
    /// <param name="reason">For whom.</param>
    /// <param name="life">Renew it before that is over.</param>
    /// <param name="cancellationToken">Ends the wait; the hold may be there, and expires.</param>
    /// <exception cref="HistoryGoneException">What was at that moment may be gone.</exception>
    /// <exception cref="FeatureNotReadyException">A node runs a build that knows no holds.</exception>
    public async Task<HistoryHold> TakeAsync(string name, Timestamp? at, string reason, TimeSpan life, CancellationToken cancellationToken)
    {
        await _context.Features.RequireAsync(FeatureLevels.Holds, cancellationToken).ConfigureAwait(false);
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

    /// <summary>Keeps a hold for longer, or lets it keep less.</summary>
    /// <param name="hold">As it is.</param>
    /// <param name="life">From now on.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <param name="asDeletes">From now on it keeps only what says that a key was deleted, under this name, in the place of the hold that
    /// has it (R55); null: as before.</param>
    /// <returns>As it is now; null: it has expired (R56).</returns>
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

    /// <summary>All that there are, as this node knows it.</summary>
    public IReadOnlyList<HistoryHold> All => List.All;

    public async ValueTask DropAsync(string name, CancellationToken cancellationToken) =>
        await ChangeAsync(name, token => List.DropAsync(name, token), cancellationToken).ConfigureAwait(false);

    /// <summary>Puts a text among the problems of every node, until <see cref="DropAsync"/>.</summary>
    public async Task PostNoticeAsync(string name, string text, CancellationToken cancellationToken)
    {
        await _context.Features.RequireAsync(FeatureLevels.Holds, cancellationToken).ConfigureAwait(false);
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

    // Every shard of one map: half of a shard that is split meanwhile would be in no list.
    private async Task<Timestamp> ConfirmAsync(ulong number, CancellationToken cancellationToken)
    {
        while (true)
        {
            using Deadline deadline = _context.StartDeadline(cancellationToken);
            ShardMap map = await _context.Router.GetMapAsync(deadline).ConfigureAwait(false);
            ShardResponse[] answers = await Task.WhenAll(
                map.Shards.Select(shard => ConfirmAsync(shard, number, deadline))).ConfigureAwait(false);
            if (ReferenceEquals(map, _context.Router.Maps.Current))
                return new Timestamp(answers.Max(static answer => answer.Timestamp.Value));
        }
    }

    private Task<ShardResponse> ConfirmAsync(ShardRoute shard, ulong number, Deadline deadline)
    {
        TransactionRequest request = new()
        {
            Question = TransactionQuestion.HeldLimit,
            Transaction = new OperationId(number, 0),
            Keys = [],
            Timestamp = default,
        };
        return _context.Router.ReadAsync(request, (_, map) => map.Find(shard.Shard), deadline).AsTask();
    }

    private static Timestamp Later(Timestamp now, TimeSpan life) =>
        new(now.Value + ((ulong)life.TotalMilliseconds << Timestamp.CounterBits));
}
