using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Transactions;
using static ShardForge.Admin.AdminRequest;

namespace ShardForge.Admin;

/// <summary>Audits and carries out every command of an administrator. Thread-safe.</summary>
/// <remarks><code>
/// db.Admin ─► InProcessAdmin ────────────────────────────────┐
/// AdminConnection ─► LocalPipe or peer port ─► AdminSession ─┴► here ─► IAdminHost, and other nodes by AdminPeers
/// </code></remarks>
internal sealed class AdminDispatcher(IAdminHost host, AuditLog audit)
{
    private const int CallerLengthMax = 100;

    private readonly ClusterAdmin _cluster = new(host);

    public Task<AdminAnswer> RunAsync(AdminRequest request, CancellationToken cancellationToken) =>
        audit.RunAsync(request, () => ExecuteAsync(request, cancellationToken));

    private Task<AdminAnswer> ExecuteAsync(AdminRequest request, CancellationToken token) => request.Command switch
    {
        AdminCommand.Status => AnswerAsync(_cluster.GetStatusAsync(token)),
        AdminCommand.Locks => AnswerAsync(_cluster.GetLocksAsync(token)),
        AdminCommand.Metrics => AnswerAsync(_cluster.GetMetricsAsync(token)),
        AdminCommand.Ping => AnswerAsync(_cluster.PingAsync(request.Commits, token)),
        AdminCommand.Locate => AnswerAsync(Task.FromResult(_cluster.Locate(Needed(request.Key)))),
        AdminCommand.Tasks => AnswerAsync(new ClusterTasks(host).ListAsync(token)),
        AdminCommand.CancelTask =>
            AnswerAsync(new ClusterTasks(host).CancelAsync(Needed(request.Node), Needed(request.TaskId), request.DryRun, token)),

        AdminCommand.MoveLeader =>
            AnswerAsync(_cluster.MoveLeaderAsync(Needed(request.Shard), Needed(request.Node), request.DryRun, token)),
        AdminCommand.SplitShard => AnswerAsync(_cluster.SplitShardAsync(Needed(request.Shard), request.DryRun, token)),
        AdminCommand.RemoveNode => AnswerAsync(_cluster.RemoveNodeAsync(Needed(request.Node), request.DryRun, token)),
        AdminCommand.DrainNode => AnswerAsync(_cluster.DrainNodeAsync(Needed(request.Node), request.Ends, request.DryRun, token)),
        AdminCommand.FinishUpgrade => AnswerAsync(_cluster.FinishUpgradeAsync(request.DryRun, token)),

        AdminCommand.Verify => AnswerAsync(host.VerifyAsync(token)),
        AdminCommand.Check => AnswerAsync(host.Sql.Client.Context.Tasks.RunCancellableAsync("consistency check", detail: null,
            (job, stop) => ConsistencyCheck.RunAsync(host.Sql, job, wrongIndexes: null, lost: [], stop), token)),
        AdminCommand.Compact => AnswerAsync(_cluster.CompactAsync(token)),
        AdminCommand.Adopt => AnswerAsync(_cluster.AdoptAsync(token)),
        AdminCommand.StartPurge => AnswerAsync(host.Purge.StartAsync(request.BytesPerSecond, token)),
        AdminCommand.PurgeStatus => AnswerAsync(host.Purge.GetAsync(token)),
        AdminCommand.CancelPurge => AnswerAsync(host.Purge.CancelAsync(token)),

        AdminCommand.Backups => AnswerAsync(ScheduledBackups.DescribeAsync(host.Scheduler, token)),
        AdminCommand.BackupNow => AnswerAsync(ScheduledBackups.BackUpNowAsync(host.Scheduler, request.Full, request.DryRun, token)),
        AdminCommand.Backup => AnswerAsync(host.BackupAsync(StoreOf(request), request.Backup!, token)),
        AdminCommand.Restore or AdminCommand.RestoreDatabase => AnswerAsync(host.RestoreAsync(StoreOf(request), request.Restore!, token)),
        AdminCommand.StartArchive when request.Objects is { } store =>
            AnswerAsync(host.Archives.RunAsync(Needed(request.Name), store, request.Archive!, token)),
        AdminCommand.StartArchive =>
            AnswerAsync(host.Archives.StartAsync(Needed(request.Folder), StoreOf(request), request.Archive!, token)),
        AdminCommand.Archives => AnswerAsync(Task.FromResult(host.Archives.Describe())),
        AdminCommand.StopArchive => AnswerAsync(host.Archives.StopAsync(Needed(request.Chain)).WaitAsync(token)),
        AdminCommand.DropHold => AnswerAsync(host.DropHoldAsync(Filled(request.Name), token)),

        AdminCommand.Settings => AnswerAsync(host.GetSettingsAsync(token)),
        AdminCommand.SettingHistory =>
            AnswerAsync(host.GetSettingHistoryAsync(request.Name is null ? null : ClusterSetting.Find(request.Name), token)),
        AdminCommand.SetSetting =>
            AnswerAsync(_cluster.SetSettingAsync(Needed(request.Name), request.Text, request.DryRun, CallerOf(request), token)),

        AdminCommand.Databases => AnswerAsync(DatabaseOverview.ReadAllAsync(host.Sql, token)),
        AdminCommand.Tables => AnswerAsync(TableOverview.ReadAllAsync(host.Sql, database: null, token)),
        AdminCommand.TablesInDatabase => AnswerAsync(TableOverview.ReadAllAsync(host.Sql, Filled(request.Database), token)),
        AdminCommand.Statements => AnswerAsync(ActivityAdmin.GetStatementsAsync(host.Sql, Needed(request.Limit), token)),
        AdminCommand.ResetStatements => AnswerAsync(ActivityAdmin.ResetStatementsAsync(host.Sql, token)),
        AdminCommand.SlowStatements => AnswerAsync(ActivityAdmin.GetSlowAsync(host.Sql, token)),
        AdminCommand.Sessions => AnswerAsync(ActivityAdmin.GetSessionsAsync(host, token)),
        AdminCommand.CancelSession =>
            AnswerAsync(ActivityAdmin.CancelAsync(host.Sql, Needed(request.ProcessId), request.Ends, request.DryRun, token)),
        AdminCommand.Events => AnswerAsync(ActivityAdmin.GetEventsAsync(host.Sql, Needed(request.Limit), token)),
        AdminCommand.RecordAction =>
            AnswerAsync(host.Sql.Client.Events.RecordAsync(EventHistory.Action, Filled(request.Text), CallerOf(request)).WaitAsync(token)),
        _ => throw new InvalidOperationException($"The command {request.Command} is not known to this node. Nothing was done."),
    };

    private static async Task<AdminAnswer> AnswerAsync<T>(Task<T> work)
        where T : class => new(await work.ConfigureAwait(false), typeof(T));

    private static async Task<AdminAnswer> AnswerAsync(Task work)
    {
        await work.ConfigureAwait(false);
        return new(new AdminValue(null), typeof(AdminValue));
    }

    private static string? CallerOf(AdminRequest request) => request.By is null ? null
        : new([.. request.By.Take(CallerLengthMax).Select(static each => char.IsControl(each) || char.IsSurrogate(each) ? '?' : each)]);

    // A relative path is rejected, because the client and the node have different working directories.
    private IObjectStore StoreOf(AdminRequest request) => request.Objects
        ?? (Path.IsPathFullyQualified(Needed(request.Folder))
            ? new FolderObjectStore(request.Folder!) { DirectoryMode = host.DirectoryMode }
            : throw new ArgumentException(
                $"'{request.Folder}' is not an absolute path of a folder on the node's machine. Nothing was done."));
}
