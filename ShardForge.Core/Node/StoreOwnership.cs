using System.Globalization;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Transactions;

namespace ShardForge.Node;

/// <summary>Knows from which timestamp on the cold objects and scheduled backups are this cluster's to delete (R268).</summary>
/// <remarks>
/// A volume snapshot whose original is stopped cannot be told from a restart. So a run owns only what is written after its start, unless it
/// has evidence that no snapshot contains. The earliest timestamp counts:
/// <code>
/// evidence                                                     owns from
/// none                                                         the start of this run
/// the directory has stayed mounted since its last run          where that run did
/// a connected member reports it                                where that member does
/// this run has formed the cluster, or an administrator adopts  the beginning
/// </code>
/// The note in <c>own-runs</c> is the text <c>MOUNT TIMESTAMP</c>. Thread-safe.
/// </remarks>
internal sealed class StoreOwnership(NodeCore core)
{
    private const ulong Unknown = ulong.MaxValue;

    private static readonly TimeSpan s_retryPause = TimeSpan.FromSeconds(1), s_idlePause = TimeSpan.FromHours(1);

    private readonly Lock _gate = new();
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ulong _since = Unknown, _noted = Unknown;

    /// <summary>The first timestamp that is owned, or null while the run owns nothing.</summary>
    public ulong? Since => Volatile.Read(ref _since) is not Unknown and var since ? since : null;

    /// <summary>Takes evidence into account.</summary>
    public void Extend(ulong since)
    {
        TaskCompletionSource changed;
        lock (_gate)
        {
            // A client node can outlive a cluster and meet its copy, so it only repeats what it has heard last.
            if (since >= _since && !core.IsClient)
                return;
            Volatile.Write(ref _since, since);
            (changed, _changed) = (_changed, new(TaskCreationOptions.RunContinuationsAsynchronously));
        }

        changed.SetResult();
    }

    /// <inheritdoc cref="Admin.IAdminHost.TryAdopt"/>
    public bool TryAdopt()
    {
        Extend(0);
        return !core.IsClient;
    }

    /// <summary>Gathers the directory's own evidence, and keeps the note for the next run until the node stops.</summary>
    public Task RunAsync(StoreClient client, bool hasFormedCluster)
    {
        if (hasFormedCluster)
            Extend(0);
        if (core.Config is { ColdStorage: null, BackupStores.Count: 0 })
            return Task.CompletedTask;
        string mount = core.Mount;
        if (core.LogEnds.Note?.Split(' ') is [string earlier, string text] && earlier == mount
            && ulong.TryParse(text, CultureInfo.InvariantCulture, out ulong noted))
            Extend(_noted = noted);
        RecurringTask task = new("ownership", () => Since == _noted ? s_idlePause : s_retryPause, NoteAsync)
        {
            StartsAtOnce = true,
            WakeUp = () => Volatile.Read(ref _changed).Task,
            IsExpected = RecurringTask.IsOutage,
        };
        return core.Tasks.RepeatAsync(task, core.Stopping);

        async Task NoteAsync()
        {
            if (Since is null)
                Extend((await client.TakeTimestampAsync(core.Stopping).ConfigureAwait(false)).Value);
            ulong since = Since!.Value;
            if (since == _noted)
                return;
            string note = string.Create(CultureInfo.InvariantCulture, $"{mount} {since}");
            StorageThreads threads = new();
            await using (threads.ConfigureAwait(false))
                await threads.RunAsync("ownership", () => _noted = core.LogEnds.TryWriteNote(note) ? since : Unknown).ConfigureAwait(false);
        }
    }
}
