using ShardForge.Backup.Catalog;
using ShardForge.Metadata.History;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Produce;

/// <summary>
/// Keeps the history that a backup reads, for as long as it runs; and from its end on what the next increment of the chain needs.
/// </summary>
/// <remarks>A node that dies leaves a hold that expires within the hour; a backup that fails, one that the next call can go on
/// with.</remarks>
internal sealed class BackupHold : IAsyncDisposable
{
    private static readonly TimeSpan s_life = TimeSpan.FromHours(1), s_renewal = TimeSpan.FromMinutes(10);

    // Above a week, so that a weekly backup has increments, and a missed night costs nothing.
    private static readonly TimeSpan s_betweenBackups = TimeSpan.FromDays(15);

    // So that tomorrow's call goes on with what failed tonight.
    private static readonly TimeSpan s_unfinished = TimeSpan.FromDays(2);

    private readonly HistoryHolds _holds;
    private readonly string _chain;
    private readonly CancellationTokenSource _ended = new();
    private readonly Task _renewing;
    private HistoryHold _hold;
    private bool _isKept;

    private BackupHold(StoreClient client, HistoryHolds holds, string chain, HistoryHold hold)
    {
        _holds = holds;
        _chain = chain;
        _hold = hold;
        _renewing = RenewAsync(client.Context.TimeProvider);
    }

    /// <summary>The moment of the backup.</summary>
    public Timestamp At => _hold.At;

    /// <summary>Where the backup fails, another call may go on with it.</summary>
    public bool MayGoOn { get; set; }

    private string ChainName => $"backup/{_chain}";

    private string UnfinishedName => $"{ChainName}/unfinished";

    public static async Task<BackupHold> TakeAsync(StoreClient client, string chain, CancellationToken cancellationToken)
    {
        HistoryHolds holds = new(client);
        string name = $"backup/{chain}/{Guid.NewGuid().ToString("N")[..8]}";
        return new BackupHold(
            client, holds, chain, await holds.TakeAsync(name, at: null, $"a backup of the chain {chain} is "
            + "made", s_life, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Whether deletes are kept since a backup of the chain.</summary>
    public bool IsKnown(BackupManifest backup) => Find(backup) is not null;

    /// <summary>The backup is there: from now on only deletes are kept, for the next one.</summary>
    /// <remarks>Where that fails, the next backup is full.</remarks>
    /// <param name="made">The backup.</param>
    /// <param name="before">The one before, whose hold ends; null: there is none.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public async Task KeepDeletesAsync(BackupManifest made, BackupManifest? before, CancellationToken cancellationToken)
    {
        await EndRenewalAsync().ConfigureAwait(false);
        MayGoOn = false;

        // Chains of one name may lie in two stores, so there may be one of that name for another store's.
        string name = (before is null ? null : Find(before)?.Name)
            ?? (_holds.All.Any(hold => hold.Name == ChainName) ? $"{ChainName}/{made.Name.Split('-')[^1]}" : ChainName);
        await TryAsync(async () =>
        {
            _isKept = await KeepDeletesAsync(name, $"the next increment of the chain {_chain}", s_betweenBackups, cancellationToken)
                .ConfigureAwait(false);
            if (_holds.All.Any(hold => hold.Name == UnfinishedName))
                await _holds.DropAsync(UnfinishedName, cancellationToken).ConfigureAwait(false);
        }).ConfigureAwait(false);
    }

    public async ValueTask DisposeAsync()
    {
        await EndRenewalAsync().ConfigureAwait(false);
        _ended.Dispose();
        if (MayGoOn)
            await TryAsync(async () => _isKept = await KeepDeletesAsync(
                UnfinishedName, $"a backup of the chain {_chain} that was interrupted", s_unfinished, CancellationToken.None)
                .ConfigureAwait(false)).ConfigureAwait(false);
        if (!_isKept)
            await TryAsync(() => _holds.DropAsync(_hold.Name, CancellationToken.None).AsTask()).ConfigureAwait(false);
    }

    private async Task<bool> KeepDeletesAsync(string name, string reason, TimeSpan life, CancellationToken cancellationToken) =>
        await _holds.RenewAsync(_hold with { Reason = reason }, life, cancellationToken, asDeletes: name).ConfigureAwait(false) is not null;

    // What is not dropped or kept expires.
    private static async Task TryAsync(Func<Task> change)
    {
        try
        {
            await change().ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException or OperationCanceledException)
        {
            // The backup is what it is without it.
        }
    }

    private HistoryHold? Find(BackupManifest backup) =>
        _holds.All.FirstOrDefault(
            hold => hold.Kind == HoldKind.Deletes && hold.At.Value == backup.Timestamp
            && (hold.Name == ChainName || hold.Name.StartsWith(ChainName + "/", StringComparison.Ordinal)));

    private async Task EndRenewalAsync()
    {
        await _ended.CancelAsync().ConfigureAwait(false);
        await _renewing.ConfigureAwait(false);
    }

    private async Task RenewAsync(TimeProvider time)
    {
        while (true)
        {
            try
            {
                await Task.Delay(s_renewal, time, _ended.Token).ConfigureAwait(false);

                // One that has expired is missed by the reads, which say that history is gone.
                _hold = await _holds.RenewAsync(_hold, s_life, _ended.Token).ConfigureAwait(false) ?? _hold;
            }
            catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException)
            {
                return;
            }
            catch (ShardForgeException)
            {
                // There are five more times to try.
            }
        }
    }
}
