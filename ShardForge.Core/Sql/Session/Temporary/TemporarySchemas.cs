using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Security;
using ShardForge.Sql.Session.Advisory;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Temporary;

/// <summary>Sees to it that the schema of a session goes when the session has ended or its node has died. One for a node.</summary>
/// <remarks><code>
/// a session ends       its node drops the schema
/// a node dies          its lease stands still for 15 s ─► any node that has seen the schema in the catalog drops it
/// </code>
/// The name of a schema is never used again, so nobody can see what is left until then, and dropping twice does no harm.</remarks>
internal sealed class TemporarySchemas(SqlEngine engine)
{
    private const string Prefix = "pg_temp_";

    private readonly Lock _gate = new();
    private readonly Dictionary<string, NodeLease> _open = [];
    private (NodeLease Lease, Task Started)? _current;
    private int _isWatching;

    private TransactionContext Context => engine.Client.Context;

    public static bool IsOne(string schema) => schema.StartsWith(Prefix, StringComparison.Ordinal);

    public static StoredEntry RowOf(string schema, Guid lease) =>
        SecurityTables.Row(ObjectTables.Temporary, SqlValue.From(schema), SqlValue.From(lease));

    /// <summary>A new name, and a lease that is committed and is renewed until <see cref="Release"/>.</summary>
    public async ValueTask<(string Schema, Guid Lease)> OpenAsync(CancellationToken cancellationToken)
    {
        string schema =
            $"{Prefix}{(await engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Value}{engine.TakeProcessId()}";
        (NodeLease Lease, Task Started) current;
        lock (_gate)
        {
            if (_current is not { Lease.IsLost: false, Started: { IsFaulted: false, IsCanceled: false } })
            {
                NodeLease lease = new(engine.Client);
                _current = (lease, StartAsync(lease));
            }

            current = _current.Value;
            _open.Add(schema, current.Lease);
        }

        try
        {
            await current.Started.WaitAsync(cancellationToken).ConfigureAwait(false);
            return (schema, current.Lease.Id);
        }
        catch
        {
            Release(schema);
            throw;
        }
    }

    private async Task StartAsync(NodeLease lease)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        await lease.StartAsync(Context.Stopping).ConfigureAwait(false);
    }

    public void Release(string schema)
    {
        NodeLease? unused;
        lock (_gate)
        {
            unused = _open.Remove(schema, out NodeLease? lease) && !_open.ContainsValue(lease) ? lease : null;
            if (_current?.Lease == unused)
                _current = null;
        }

        unused?.End();
        Context.Background.Track(TryAsync(() => DropAsync(schema, Context.Stopping)));
    }

    public async Task DropAsync(string schema, CancellationToken cancellationToken)
    {
        using SqlSession session = new(engine);
        session.Settings.TemporarySchema = schema;
        ParsedStatement drop = new(new Drop(0, ObjectKind.Schema, [new ObjectName(0, null, schema)], IfExists: true, IsCascade: true), "");
        using ScriptRun script = new(session, new PreparedText([drop], parameterNames: null), [], cancellationToken);
        while (await script.NextAsync().ConfigureAwait(false) is not null)
        {
        }
    }

    /// <summary>Called with the catalog of every statement. The node watches for as long as there are temporary schemas.</summary>
    public void Watch(CatalogImage catalog)
    {
        if (catalog.Defined.TemporarySchemas.Count > 0 && _isWatching == 0 && Interlocked.Exchange(ref _isWatching, 1) == 0)
            Context.Background.Track(TryAsync(WatchAsync));
    }

    private async Task WatchAsync()
    {
        try
        {
            Dictionary<string, (Guid Lease, long? Count)> before = [];
            while (await engine.Client.RunInTransactionAsync(ReadLeasesAsync, options: null, Context.Stopping)
                .ConfigureAwait(false) is { Count: > 0 } now)
            {
                foreach ((string schema, (Guid lease, long? count)) in now)
                {
                    if (IsAbandoned(schema, lease, isSilent: count is null || count == before.GetValueOrDefault(schema).Count))
                        await DropAsync(schema, Context.Stopping).ConfigureAwait(false);
                }

                before = now;
                await Task.Delay(NodeLease.Patience, TimeProvider.System, Context.Stopping).ConfigureAwait(false);
            }
        }
        finally
        {
            Volatile.Write(ref _isWatching, 0);
        }
    }

    private bool IsAbandoned(string schema, Guid lease, bool isSilent)
    {
        lock (_gate)
            return !_open.ContainsKey(schema) && (isSilent || _current?.Lease.Id == lease);
    }

    private async Task<Dictionary<string,
        (Guid Lease, long? Count)>> ReadLeasesAsync(ClientTransaction transaction, CancellationToken cancellationToken)
    {
        CatalogImage catalog = await engine.Catalogs.ReadAsync(new SnapshotStore(transaction, default), cancellationToken)
            .ConfigureAwait(false);
        Dictionary<string, (Guid, long?)> found = [];
        foreach ((string schema, Guid lease) in catalog.Defined.TemporarySchemas)
        {
            byte[]? row = await transaction.GetAsync(AdvisoryRows.KeyOfLease(lease), cancellationToken).ConfigureAwait(false);
            found[schema] = (lease, row is null ? null : AdvisoryRows.ReadLease(lease, row));
        }

        return found;
    }

    private static async Task TryAsync(Func<Task> work)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            await work().ConfigureAwait(false);
        }
        catch (Exception error) when (error is SqlException or ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // The schema stays in the catalog, so the next statement that sees it starts the watch again.
        }
    }
}
