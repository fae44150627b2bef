using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>What the catalog needs from a session. Each later stage that needs more extends this interface.</summary>
internal interface ICatalogSession
{
    int ProcessId { get; }

    string DatabaseName { get; }

    /// <summary>The name of the cluster, and so of the default database.</summary>
    string ClusterName { get; }

    SessionSettings Settings { get; }

    SessionNotices Notices { get; }

    /// <summary>The last result of <c>pg_current_xact_id()</c> or a relative, or null if the session has not asked for one.</summary>
    ulong? LastTransactionId { get; set; }

    /// <inheritdoc cref="IEvaluationServer.GetOid"/>
    uint GetOid(NamedKind kind, string text, EvaluationContext context);

    /// <inheritdoc cref="IEvaluationServer.FindName"/>
    string? FindName(NamedKind kind, uint oid, EvaluationContext context);
}
