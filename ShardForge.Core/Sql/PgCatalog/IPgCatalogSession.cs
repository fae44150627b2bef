using System.Net;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog;

/// <summary>What the system views and functions show of their session, or change in it.</summary>
internal interface IPgCatalogSession : IDdlSession
{
    /// <summary>The context of the session's latest statement.</summary>
    EvaluationContext Context { get; }

    IEnumerable<PreparedRow> PreparedStatements { get; }

    IEnumerable<string> ListenedChannels { get; }

    void Notify(string channel, string payload);

    string ExportSnapshot();

    /// <summary>The text that the client has sent, also inside a function or a trigger.</summary>
    string? CurrentQuery { get; }

    /// <summary>The ends of the session's TCP connection, which are null for a session in the process or on a Unix socket.</summary>
    (IPEndPoint? Client, IPEndPoint? Server) Addresses { get; }

    /// <summary>Returns the value of a setting, or null if there is no such setting.</summary>
    string? FindSetting(string name);

    /// <summary>Carries out <c>set_config</c>. An empty list of values resets the setting.</summary>
    void SetConfig(string name, IReadOnlyList<string> values, bool isLocal, SecurityImage security);

    /// <summary>Asks every node for its PostgreSQL clients, and for the sessions in its process that are not idle.</summary>
    Task<List<ClientReport>> ListClientsAsync(CancellationToken cancellationToken);

    /// <summary>Asks every node for its background tasks.</summary>
    Task<IReadOnlyList<BackgroundTaskStatus>> ListTasksAsync(CancellationToken cancellationToken);

    /// <summary>Returns whether <c>DROP DATABASE</c> has removed the database's configured name.</summary>
    ValueTask<bool> IsDatabaseDroppedAsync(StatementRun run);
}

/// <summary>A row of <c>pg_prepared_statements</c>.</summary>
internal sealed record PreparedRow(
    string Name, string Source, long PreparedAt, IEnumerable<SqlType>? ParameterTypes, IEnumerable<SqlType>? ResultTypes, bool IsFromSql);
