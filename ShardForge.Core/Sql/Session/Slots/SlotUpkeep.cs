using ShardForge.Common;
using ShardForge.Metadata.History;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Sql.Session.Slots;

/// <summary>Moves the holds of replication slots after their consumers, invalidates slots, and drops what nobody owns (R171).</summary>
/// <remarks>
/// The node that leads the catalog's shard does this, and only while there are slots. No step of it is needed for safety: a hold expires
/// by itself, and a shard refuses to read history that it has given up.
/// </remarks>
internal sealed class SlotUpkeep(SqlEngine engine)
{
    private const string TaskName = "replication slots";
    private const int SilentRoundsMax = 6;

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(5), s_minute = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan s_graceMax = TimeSpan.FromMinutes(10);

    private readonly StoreClient _client = engine.Client;
    private readonly HistoryHolds _holds = new(engine.Client) { SkipsLostShards = true };
    private readonly long _startedAt = engine.Client.Context.TimeProvider.GetTimestamp();
    private long? _lastRound;
    private bool _hadSlots;

    // For each name of a hold, the number of rounds in which its slot, its session or the hold itself was missing.
    private Dictionary<string, int> _missing = [];

    /// <summary>How far a slot may fall behind.</summary>
    public static TimeSpan LimitOf(StoreClient client) => client.Context.Holds?.Age ?? HoldList.DefaultAge;

    public static string ReasonOf(ReplicationSlot slot) => $"the replication slot {slot.Name}";

    public static async Task DropAsync(StoreClient client, ReplicationSlot slot, AuditActor actor, CancellationToken cancellationToken)
    {
        await ReplicationSlot.ChangeAsync(client, slot.Name, stored => stored?.Id == slot.Id ? null : stored, cancellationToken)
            .ConfigureAwait(false);
        client.Context.Audit.Write(AuditLog.Slot, AuditLog.Ok, actor, $"drop {slot.Name}");
        await new HistoryHolds(client).DropAsync(slot.HoldName, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Runs a round if one is due. It never fails.</summary>
    public async Task RunAsync()
    {
        TransactionContext context = _client.Context;
        _hadSlots |= context.Holds?.All.Any(static hold => ReplicationSlot.NameIn(hold.Name) is not null) == true;
        if (!_hadSlots || (_lastRound is { } last && context.TimeProvider.GetElapsedTime(last) < s_round))
            return;
        _lastRound = context.TimeProvider.GetTimestamp();
        try
        {
            await RunRoundAsync(context.Stopping).ConfigureAwait(false);
            context.Tasks.NoteSuccess(TaskName);
        }
        catch (Exception error)
        {
            context.Tasks.NoteFailure(TaskName, error);
        }
    }

    private async Task RunRoundAsync(CancellationToken stopping)
    {
        List<ReplicationSlot> slots = await ReplicationSlot.ReadAllAsync(_client, stopping).ConfigureAwait(false);
        CatalogImage cluster = await engine.Catalogs.ReadLatestAsync(_client, stopping).ConfigureAwait(false);
        List<ClientReport> clients = !slots.Exists(static slot => slot.IsTemporary) ? []
            : (await engine.Clients.ListAsync(stopping).ConfigureAwait(false)).Clients;
        (Dictionary<string, int> before, _missing, _hadSlots) = (_missing, [], slots.Count > 0);
        foreach (ReplicationSlot slot in slots)
        {
            HistoryHold? hold = _holds.All.FirstOrDefault(each => each.Name == slot.HoldName);
            bool isAbandoned = slot.IsTemporary && !clients.Exists(client => client.Uses(slot));
            if (cluster.Databases.Find(slot.Database) is null || (isAbandoned && Count(slot.HoldName) > SilentRoundsMax))
                await DropAsync(_client, slot, AuditActor.Process, stopping).ConfigureAwait(false);
            else if (hold is not null || Count(slot.HoldName) > 1)
                await FollowAsync(slot, hold, stopping).ConfigureAwait(false);
        }

        // A slot is stored a moment after its hold, and its creator gives up within half a minute.
        foreach (string hold in _holds.All.Select(static each => each.Name).Except(slots.Select(static slot => slot.HoldName)).ToArray())
        {
            if (ReplicationSlot.NameIn(hold) is not null && Count(hold) > 2 * SilentRoundsMax)
                await _holds.DropAsync(hold, stopping).ConfigureAwait(false);
        }

        int Count(string name) => _missing[name] = before.GetValueOrDefault(name) + 1;
    }

    private async Task FollowAsync(ReplicationSlot slot, HistoryHold? hold, CancellationToken stopping)
    {
        DateTimeOffset now = (await _client.TakeTimestampAsync(stopping).ConfigureAwait(false)).Time;
        TimeSpan limit = LimitOf(_client), lag = now - slot.Start.Time, step = limit / 4 < s_minute ? limit / 4 : s_minute;

        // No history is collected while all nodes are down, so consumers get some time to come back after a long outage.
        TimeSpan grace = (limit < s_graceMax ? limit : s_graceMax) - _client.Context.TimeProvider.GetElapsedTime(_startedAt);
        TimeSpan life = limit - lag > grace ? limit - lag : grace;
        bool wasDropped = hold is null && lag < limit;
        if (!slot.IsLost && !wasDropped && life > TimeSpan.Zero && !(lag > s_minute && _client.Context.IsAnyDiskFull()))
        {
            if (hold is not null && slot.Start.Time - hold.At.Time < step && (hold.Expires.Time - now - life).Duration() < step
                && hold.Expires.Time > now)
            {
                return;
            }

            try
            {
                // A stream also looks at the commits just before its start (R174).
                Timestamp from = hold is null ? slot.Start.Previous
                    : Timestamp.Later(hold.At, ReplicationSlot.ReachBefore(slot.Start.Previous));
                await _holds.TakeAsync(slot.HoldName, from, ReasonOf(slot), life, stopping).ConfigureAwait(false);
                return;
            }
            catch (HistoryGoneException)
            {
                // The hold had expired.
            }
        }

        ReplicationSlot? lost = await ReplicationSlot.ChangeAsync(_client, slot.Name,
            stored => stored?.Id == slot.Id && (wasDropped || stored.Start == slot.Start) ? stored with { IsLost = true } : stored,
            stopping).ConfigureAwait(false);

        // The notice takes the place of the hold.
        if (lost is { IsLost: true } && lost.Id == slot.Id && hold?.Kind != HoldKind.Notice)
            await _holds.PostNoticeAsync(slot.HoldName, ReasonOf(slot), stopping).ConfigureAwait(false);
    }
}
