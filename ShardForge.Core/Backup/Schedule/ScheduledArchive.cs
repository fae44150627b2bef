using Microsoft.Extensions.Logging;
using ShardForge.Backup.Archive;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Schedule;

/// <summary>Keeps this node's archive sender in step with the setting <c>backup.archive</c>.</summary>
/// <remarks>
/// Every node that has the store runs a sender, and the senders' own lease chooses the one that uploads. One loop calls
/// <see cref="UpdateAsync"/>; the other members are thread-safe.
/// </remarks>
internal sealed class ScheduledArchive(StoreClient client, Func<DateTimeOffset> clusterTime, ILogger logger)
{
    // A segment is due every 30 seconds, and a takeover takes 15.
    private static readonly TimeSpan s_lagMax = TimeSpan.FromMinutes(5);

    // The changes that are not sent in this time are held in the cluster for the next sender.
    private static readonly TimeSpan s_flushLimit = TimeSpan.FromSeconds(3);

    private readonly FailureStreak _starts = new(client.Context.TimeProvider);
    private volatile Running? _running;
    private volatile bool _isEnded;

    private sealed record Running(ArchiveSender Sender, ScheduleRecord Record, DateTimeOffset Since);

    /// <summary>Starts, stops or restarts the sender. The store and the record are null if this node is not to archive.</summary>
    /// <remarks>With an <paramref name="obstacle"/>, which has kept the chain from being claimed, no sender starts.</remarks>
    public async Task UpdateAsync(
        NamedStore? store, ScheduleRecord? record, string cluster, Exception? obstacle, CancellationToken cancellationToken)
    {
        if (_running is { } running)
        {
            bool isWanted = record?.Store == running.Record.Store && record.Target == running.Record.Target;

            // A new backup may have closed a gap, which the sender itself would notice only at its next segment.
            bool mayBeRepaired = running.Sender.LastingProblem is not null && record?.LastBackup != running.Record.LastBackup;
            if (isWanted && !mayBeRepaired && !running.Sender.Ended.IsCompleted)
                return;
            _running = null;
            await running.Sender.StopAsync(s_flushLimit).ConfigureAwait(false);
            if (!isWanted)
                await new HistoryHolds(client).DropAsync($"archive/{running.Record.Target}", cancellationToken).ConfigureAwait(false);
        }

        if (store is null || record is null || _isEnded)
        {
            _starts.End();
            return;
        }

        if (obstacle is not null)
        {
            _starts.Note(obstacle);
            return;
        }

        try
        {
            ArchiveOptions options = new() { Chain = record.Target, Encryption = store.Encryption };
            ArchiveSender sender = await ArchiveSender.StartAsync(client, store.Objects, options, cluster, logger, cancellationToken)
                .ConfigureAwait(false);
            _running = new Running(sender, record, clusterTime());
            _starts.End();
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested)
        {
            _starts.Note(error);
        }
    }

    /// <summary>Says why changes are not being archived, or returns null if they are.</summary>
    public string? FindProblem(ScheduleRecord record)
    {
        if (_running is not { } running)
            return _starts.Lasting;

        // Nothing can be restored before the first backup, and a first backup that does not come is reported as overdue.
        if (record.LastBackup is null || (running.Record.LastBackup is null && running.Sender.IsWaitingForBackup))
            return null;
        DateTimeOffset now = clusterTime(), until = running.Sender.RestorableUntil.Time;
        return running.Sender.LastingProblem ?? (now - until > s_lagMax && now - running.Since > s_lagMax
            ? $"No node has uploaded changes since {(until > running.Since ? until : running.Since):u}." : null);
    }

    /// <summary>Stops the sender for good. With <paramref name="flushes"/>, it first has a short time to send what is pending.</summary>
    public Task EndAsync(bool flushes)
    {
        _isEnded = true;
        return _running?.Sender.StopAsync(flushes ? s_flushLimit : TimeSpan.Zero) ?? Task.CompletedTask;
    }
}

/// <summary>A backup store from the node's configuration.</summary>
internal sealed record NamedStore(IObjectStore Objects, BackupEncryption? Encryption, bool Unencrypted = false)
{
    public static NamedStore Of(BackupStoreOptions options, UnixFileMode? directoryMode) => new(
        options.Store ?? new FolderObjectStore(options.Folder!) { DirectoryMode = directoryMode },
        options.Passphrase is { } passphrase ? BackupEncryption.FromPassphrase(passphrase) : options.Encryption, options.Unencrypted);
}
