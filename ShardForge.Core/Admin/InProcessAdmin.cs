using ShardForge.Backup.Restore;
using ShardForge.Common;
using ShardForge.Metadata;

namespace ShardForge.Admin;

/// <summary>The administration API as the node's own process gets it. Thread-safe.</summary>
internal sealed class InProcessAdmin(IAdminHost host, AuditLog audit) : AdminClient
{
    public AdminDispatcher Dispatcher { get; } = new(host, audit);

    public override Task<byte[]?> GetAsync(
        ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default) =>
        host.GetAsync(key, options, cancellationToken);

    public override IAsyncEnumerable<ScanEntry> ScanAsync(
        KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default) =>
        host.ScanAsync(range, options, cancellationToken);

    public override IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, CancellationToken cancellationToken = default) =>
        host.WatchAsync(range, from, cancellationToken);

    public override Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default) =>
        host.WriteAsync(batch, cancellationToken);

    public override Task<IAdminSqlSession> OpenSqlAsync(string? database = null, CancellationToken cancellationToken = default) =>
        LocalSqlSession.OpenAsync(host.Sql, database is "" ? null : database, role: null, isReadOnly: false, cancellationToken);

    public override Task<IAdminSqlSession> OpenSqlAsRoleAsync(
        string role, bool readOnly, string? database = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(role);
        return LocalSqlSession.OpenAsync(host.Sql, database, role, readOnly, cancellationToken);
    }

    /// <summary>Writes the recovered entries of a cluster that was at a feature level. See <see cref="IAdminHost.FillAsync"/>.</summary>
    public async Task<long> FillAsync(IEnumerable<ScanEntry> entries, int featureLevel, CancellationToken cancellationToken)
    {
        if (featureLevel < FeatureLevels.KeptConnectionStrings)
            await new DefaultDatabaseNote(host.Sql.Client).MarkOldAsync(cancellationToken).ConfigureAwait(false);
        return await host.FillAsync(entries, cancellationToken).ConfigureAwait(false);
    }

    private protected override async Task<T> AskAsync<T>(AdminRequest request, CancellationToken cancellationToken) =>
        (T)(await Dispatcher.RunAsync(request, cancellationToken).ConfigureAwait(false)).Value;
}
