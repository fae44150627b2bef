using ShardForge.Backup.Catalog;
using ShardForge.Metadata.History;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Produce;

/// <summary>
/// Holds the history that a backup reads while it runs, and afterwards the tombstones that the next incremental backup needs.
/// </summary>
/// <remarks>
/// If the node dies, the hold expires within an hour. If the backup fails, a hold remains so that the next call can resume it.
/// </remarks>
internal sealed class BackupHold : IAsyncDisposable
{
    private static readonly TimeSpan s_life = TimeSpan.FromHours(1), s_renewal = TimeSpan.FromMinutes(10);

    // More than two weeks, so that weekly backups can be incremental even if one is missed.
    private static readonly TimeSpan s_betweenBackups = TimeSpan.FromDays(15);

    // Long enough for tomorrow's run to resume a backup that failed tonight.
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

    /// <summary>The backup's snapshot timestamp.</summary>
    public Timestamp At => _hold.At;

    /// <summary>Whether another call may resume the backup if it fails.</summary>
    public bool IsResumable { get; set; }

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

    /// <summary>
    /// Whether the cluster has kept all tombstones since the given backup, so that it can be the base of an incremental one.
    /// </summary>
    public bool IsKnown(BackupManifest backup) => Find(backup) is not null;

    /// <summary>
    /// Reduces the hold to tombstones after the backup has finished. It replaces the hold of the backup <paramref name="before"/>, if any.
    /// </summary>
    /// <remarks>If this fails, the next backup is a full one.</remarks>
    public async Task KeepDeletesAsync(BackupManifest made, BackupManifest? before, CancellationToken cancellationToken)
    {
        await EndRenewalAsync().ConfigureAwait(false);
        IsResumable = false;

        // Two stores may have chains with the same name, so a hold with this name may belong to the other store.
        // The one of a call that failed after it had written its manifest is dropped below.
        string name = (before is null || Find(before)?.Name is not { } known || known == UnfinishedName ? null : known)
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
        if (IsResumable)
            await TryAsync(async () => _isKept = await KeepDeletesAsync(
                UnfinishedName, $"a backup of the chain {_chain} that was interrupted", s_unfinished, CancellationToken.None)
                .ConfigureAwait(false)).ConfigureAwait(false);
        if (!_isKept)
            await TryAsync(() => _holds.DropAsync(_hold.Name, CancellationToken.None).AsTask()).ConfigureAwait(false);
    }

    private async Task<bool> KeepDeletesAsync(string name, string reason, TimeSpan life, CancellationToken cancellationToken) =>
        await _holds.RenewAsync(_hold with { Reason = reason }, life, cancellationToken, asDeletes: name).ConfigureAwait(false) is not null;

    // Ignores a failure, because a hold that is neither dropped nor renewed expires by itself.
    private static async Task TryAsync(Func<Task> change)
    {
        try
        {
            await change().ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException or OperationCanceledException)
        {
            // The backup's outcome does not depend on this change.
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

                // If the hold has expired, the backup's reads will report that the history is gone.
                _hold = await _holds.RenewAsync(_hold, s_life, _ended.Token).ConfigureAwait(false) ?? _hold;
            }
            catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException)
            {
                return;
            }
            catch (ShardForgeException)
            {
                // Five more renewals are attempted before the hold expires.
            }
        }
    }
}
