using ShardForge.Common;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Session.Slots;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>
/// Expires the leases of nodes that have stopped renewing them, and frees the advisory locks and temporary schemas under them (R71).
/// </summary>
/// <remarks>
/// The node that leads the catalog's shard sweeps for the whole cluster. Only rounds in which the leases could be read are counted,
/// so an outage does not age a lease.
/// </remarks>
internal sealed class LeaseSweep(SqlEngine engine)
{
    public const string TaskName = "lease expiry";

    private readonly StoreClient _client = engine.Client;
    private readonly ShardChanges _changes = engine.SchemaChanges.WatchSystemTables();
    private readonly CancellationToken _stopping = engine.Client.Context.Stopping;
    private readonly SlotUpkeep _slots = new(engine);

    // The number of rounds for which each lease's counter has been unchanged, or null if this node did not sweep in the last round.
    private Dictionary<LeaseRow, int>? _seen;
    private Task _dropping = Task.CompletedTask, _keepingSlots = Task.CompletedTask, _removing = Task.CompletedTask;
    private volatile bool _isRemovalDue;

    /// <summary>Sweeps once per round until the node stops.</summary>
    public async Task RunAsync()
    {
        RecurringTask task = new(TaskName, () => engine.Leases.Round, RunRoundAsync) { OnFailure = _ => _seen = null };
        await _client.Context.Tasks.RepeatAsync(task, _stopping).ConfigureAwait(false);
        await Task.WhenAll(_dropping, _keepingSlots, _removing, engine.Leases.DrainAsync()).ConfigureAwait(false);
    }

    private async Task RunRoundAsync()
    {
        engine.AdvisoryLocks.StoreUnlessAlone();
        await engine.Leases.EndAbandonedAsync(_stopping).ConfigureAwait(false);
        if (engine.SchemaChanges.LeadsCatalogShard)
            await SweepAsync().ConfigureAwait(false);
        else
            _seen = null;
    }

    private async Task SweepAsync()
    {
        if (_keepingSlots.IsCompleted)
            _keepingSlots = _slots.RunAsync();
        if (_changes.IsSettled(out ShardPosition? position))
            return;
        List<LeaseRow> leases = await LeaseRows.ReadAllAsync(_client, _stopping).ConfigureAwait(false);
        bool hasEnded = _seen is null || _seen.Keys.ExceptBy(leases.Select(static row => row.Id), static row => row.Id).Any();
        _seen = leases.ToDictionary(static row => row, row => (_seen?.GetValueOrDefault(row) ?? 0) + 1);
        foreach ((LeaseRow row, int rounds) in _seen)
        {
            if (rounds > NodeLease.SilentRoundsMax && row.Id != engine.Leases.CurrentId)
                await LeaseRows.EndAsync(_client, row.Id, row.Count, _stopping).ConfigureAwait(false);
        }

        // Advisory locks may be in a lost shard, and dropping a schema may wait for locks. So both run while leases keep expiring.
        if (hasEnded)
            _isRemovalDue = true;
        if (_removing.IsCompleted && _isRemovalDue)
            _removing = RemoveLocksAsync();
        if (_dropping.IsCompleted)
            _dropping = DropAsync(leases.Count == 0 && _removing.IsCompleted && !_isRemovalDue ? position : null);
    }

    private async Task RemoveLocksAsync()
    {
        _isRemovalDue = false;
        try
        {
            if (!await engine.AdvisoryLocks.RemoveEndedAsync(_stopping).ConfigureAwait(false))
                _isRemovalDue = true;
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // Meanwhile, whoever asks for one of these locks removes its ended holders.
            _isRemovalDue = true;
        }
    }

    private async Task DropAsync(ShardPosition? withoutLeases)
    {
        if (await engine.TemporarySchemas.DropAbandonedAsync().ConfigureAwait(false))
            _changes.Settle(withoutLeases);
    }
}
