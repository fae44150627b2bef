using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Security;
using ShardForge.Sql.Session.Advisory;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>SQL on one node: what its sessions share. Safe for concurrent use.</summary>
/// <remarks><code>
/// SqlSession ─► StatementCache (parsed) ─► CatalogReader (definitions) ─► StatementCache (planned) ─► StatementRun ─► TransactionStore
/// ─► StoreClient
/// </code></remarks>
internal sealed class SqlEngine(StoreClient client, string databaseName)
{
    private int _lastProcessId;

    public StoreClient Client { get; } = client;

    /// <summary>Microseconds since 2000-01-01 UTC.</summary>
    public long StartedAt { get; } = SqlSession.ToMicroseconds(client.Context.TimeProvider.GetUtcNow());

    public string DatabaseName { get; } = databaseName;

    public WorkSpace? WorkSpace { get; init; }

    public CatalogReader Catalogs { get; } = new();

    public SequenceCache Sequences { get; } = new(client);

    public AdvisoryLocks AdvisoryLocks { get; } = new(client);

    public StatementCache Statements { get; } = new();

    public ILoginRoles Roles => new LoginRoles(this);

    public int TakeProcessId() => Interlocked.Increment(ref _lastProcessId);
}
