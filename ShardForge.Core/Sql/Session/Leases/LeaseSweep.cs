using ShardForge.Metadata;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Leases;

/// <summary>Ends the leases of nodes that have fallen silent, whether or not anybody waits, and removes what was held under them (R71).
/// </summary>
/// <remarks>The node that leads the catalog's shard does this for the cluster. While a node runs an older build, that one may lead, so
/// all others sweep. Silence is counted in rounds in which the leases could be read: an outage makes no lease older.</remarks>
internal sealed class LeaseSweep(SqlEngine engine, PeerBroadcast peers)
{
    private readonly StoreClient _client = engine.Client;
    private readonly CancellationToken _stopping = engine.Client.Context.Stopping;

    // For how many rounds each lease has had its count, or null if this node has not just swept.
    private Dictionary<LeaseRow, int>? _seen;
    private Task _dropping = Task.CompletedTask;

    /// <summary>Ends with the node.</summary>
    public async Task RunAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(engine.Leases.Round, _stopping).ConfigureAwait(false);
                if (peers.State.FeatureLevel < FeatureLevels.Namespaces)
                    continue;
                await engine.Leases.EndAbandonedAsync(_stopping).ConfigureAwait(false);
                if (engine.SchemaChanges.IsOnDuty || !_client.Context.Features.AreKnown(FeatureLevels.Locks))
                    await SweepAsync().ConfigureAwait(false);
                else
                    _seen = null;
            }
            catch (Exception error) when (NodeLeases.IsOutage(error))
            {
                _seen = null;
            }
        }

        await Task.WhenAll(_dropping, engine.Leases.DrainAsync()).ConfigureAwait(false);
    }

    private async Task SweepAsync()
    {
        List<LeaseRow> leases = await LeaseRows.ReadAllAsync(_client, _stopping).ConfigureAwait(false);
        bool hasEnded = _seen is null || _seen.Keys.ExceptBy(leases.Select(static row => row.Id), static row => row.Id).Any();
        _seen = leases.ToDictionary(static row => row, row => (_seen?.GetValueOrDefault(row) ?? 0) + 1);
        foreach ((LeaseRow row, int rounds) in _seen)
        {
            if (rounds > NodeLease.SilentRoundsMax && row.Id != engine.Leases.CurrentId)
                await LeaseRows.EndAsync(_client, row.Id, row.Count, _stopping).ConfigureAwait(false);
        }

        if (hasEnded)
            await engine.AdvisoryLocks.RemoveEndedAsync(_stopping).ConfigureAwait(false);

        // A drop may wait for locks, and leases must end meanwhile.
        if (_dropping.IsCompleted)
            _dropping = engine.TemporarySchemas.DropAbandonedAsync();
    }
}
