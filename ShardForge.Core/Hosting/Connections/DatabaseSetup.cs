using System.Data.Common;
using System.Diagnostics;
using System.Text;
using System.Transactions;
using ShardForge.Backup.Restore;
using ShardForge.Metadata;
using ShardForge.Sql;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.PgWire;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Hosting.Connections;

/// <summary>Creates the databases and roles that a host's connection strings name. All copies may do so at once.</summary>
/// <remarks>
/// Version 0.6 led every string to the default database as the superuser. An application of that version would now start on a new, empty
/// database, so no host starts on one beside tables that may be such an application's (<see cref="DefaultDatabaseNote"/>).
/// <para>An application whose string has gone missing would do the opposite, and start as the superuser on an empty default database. So
/// a note keeps the role and the database of each string, as a connection string in UTF-8.</para>
/// </remarks>
internal sealed class DatabaseSetup(ShardForgeCluster node, CancellationToken cancellationToken)
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(250);

    private readonly DefaultDatabaseNote _note = new(node.Node.Client);

    // A node that has joined later, and a client node, do not know at which level their cluster was formed.
    private bool HasFormedNewCluster =>
        node.Node.Metadata.Record is { Version: ClusterState.FormationVersion, FeatureLevel: >= FeatureLevels.KeptConnectionStrings };

    /// <exception cref="ConfigurationException">A database must not or cannot be created.</exception>
    public Task RunAsync(IReadOnlyList<ConnectionStringSource> sources) => RetryAsync(async () =>
    {
        if (node.LentDatabase is not null)
        {
            // A template is migrated by the superuser. Its members own the tables as the application's role would, and are no superusers.
            foreach (string role in sources.Select(static source => source.Login.Role).OfType<string>())
                await CreateRoleAsync(role, $" in role {Role.Administrator.Name}").ConfigureAwait(false);
            return;
        }

        await NoteNewClusterAsync().ConfigureAwait(false);
        foreach (ConnectionStringSource source in sources)
        {
            if (source is { IsDatabaseGiven: false, Login.Database: { } name } && await HasOldTablesAsync().ConfigureAwait(false)
                && !(await HasDatabaseAsync(name).ConfigureAwait(false) && await HasTablesAsync(name).ConfigureAwait(false)))
            {
                throw new ConfigurationException(source.Key,
                    $"{source.Key} names the database \"{name}\", which has no tables, and version 0.6 has kept this cluster's tables "
                    + $"in the default database. Take {(source.Login.Role is null ? "Database" : "Database and Username")} out of "
                    + $"{source.Key} to go on with them. Only if \"{name}\" is meant to be new and empty, pass database: \"{name}\" to "
                    + "AddShardForge. Nothing was created or changed.");
            }
        }

        foreach (HostedLogin login in sources.Select(static source => source.Login).Where(static login => login.Database is not null))
            await CreateAsync(login.Database!, login.Role).ConfigureAwait(false);
        foreach (ConnectionStringSource source in sources)
            await NoteLoginAsync(source).ConfigureAwait(false);
    });

    /// <summary>Refuses the start of an application of version 0.6 whose string has a role that it never needed.</summary>
    /// <remarks>In a newer cluster the role may be one that the application is about to create, so only its logins are refused.</remarks>
    public Task CheckOldRolesAsync(IReadOnlyList<ConnectionStringSource> sources) => RetryAsync(async () =>
    {
        foreach (ConnectionStringSource source in sources)
        {
            if (source.Login.Role is { } role && !await HasRoleAsync(role).ConfigureAwait(false)
                && await IsOldClusterAsync().ConfigureAwait(false))
            {
                throw new ConfigurationException(source.Key, $"{source.Key} names the role \"{role}\", which does not exist. Version 0.6 "
                    + $"connected as the superuser instead. Take Username out of {source.Key} to go on with that, or create the role.");
            }
        }
    });

    private async Task CreateAsync(string name, string? role)
    {
        string database = Identifiers.Quote(name), owner = Identifiers.Quote(role ?? Role.Administrator.Name);
        if (!await HasDatabaseAsync(name).ConfigureAwait(false))
        {
            // The role comes first, so whoever sees the database finds its owner. After a crash in between, the next start goes on.
            if (role is not null)
                await CreateRoleAsync(role, "").ConfigureAwait(false);
            await EnsureAsync($"create database {database} owner {owner}", () => HasDatabaseAsync(name)).ConfigureAwait(false);
        }
        else if (role is not null && name == node.Node.Config.ClusterName && !await HasRoleAsync(role).ConfigureAwait(false)
            && !await HasTablesAsync().ConfigureAwait(false))
        {
            // The cluster's name means the default database, which exists from the start.
            await EnsureAsync($"create role {owner} login createdb; alter database {database} owner to {owner}", () => HasRoleAsync(role))
                .ConfigureAwait(false);
        }
    }

    private async Task CreateRoleAsync(string role, string more)
    {
        string statement = $"create role {Identifiers.Quote(role)} login createdb{more}";
        if (!await HasRoleAsync(role).ConfigureAwait(false))
            await EnsureAsync(statement, () => HasRoleAsync(role)).ConfigureAwait(false);
    }

    private async Task EnsureAsync(string statement, Func<Task<bool>> isDone)
    {
        try
        {
            await QueryAsync(statement).ConfigureAwait(false);
        }
        catch (DbException error) when (!MayPass(error))
        {
            // Another copy may have been faster.
            if (!await isDone().ConfigureAwait(false))
                throw new ConfigurationException("ConnectionStrings", $"A connection string needs '{statement}': {error.Message}", error);
        }
    }

    private async Task NoteNewClusterAsync()
    {
        try
        {
            if (node.Node.ClusterState.FeatureLevel >= FeatureLevels.KeptConnectionStrings
                && await _note.ReadIsOldAsync(cancellationToken).ConfigureAwait(false) is null
                && (HasFormedNewCluster || !await HasTablesAsync().ConfigureAwait(false)))
            {
                await _note.MarkNewAsync(cancellationToken).ConfigureAwait(false);
            }
        }
        catch (ShardForgeException error) when (error is not ConfigurationException)
        {
            // A full disk must not keep the application from its other data. The next start tries again.
        }
    }

    private async Task NoteLoginAsync(ConnectionStringSource source)
    {
        if (node.Node.ClusterState.FeatureLevel < FeatureLevels.KeptConnectionStrings)
            return;
        try
        {
            SystemNotes notes = new(node.Node.Client) { Slot = Slot.OfCatalog };
            string noted = Encoding.UTF8.GetString(await notes.ReadAsync(source.NoteName, cancellationToken).ConfigureAwait(false) ?? []);
            string present = source.Login.Describe();
            if (noted == present)
                return;
            if (!source.IsMissing)
            {
                await notes.ChangeAsync(source.NoteName, _ => Encoding.UTF8.GetBytes(present), cancellationToken).ConfigureAwait(false);
            }
            else if (noted.Length > 0 && (!source.IsDatabaseGiven || HostedLogin.Parse(noted).Role is not null))
            {
                throw new ConfigurationException(source.Key, $"{source.Key} is missing, so the application would lose the role and the "
                    + $"database that it had. Set it to \"{noted}\", which needs no server or password. Only if the application is meant "
                    + "to be the superuser, and to leave that database, set it to \"Username=postgres\".");
            }
        }
        catch (ShardForgeException error) when (error is not ConfigurationException)
        {
            // As for the other note, the next start tries again.
        }
    }

    private async Task<bool> IsOldClusterAsync() =>
        await _note.ReadIsOldAsync(cancellationToken).ConfigureAwait(false) ?? !HasFormedNewCluster;

    private async Task<bool> HasOldTablesAsync() =>
        await HasTablesAsync().ConfigureAwait(false) && await IsOldClusterAsync().ConfigureAwait(false);

    private Task<bool> HasTablesAsync(string? database = null) => QueryAsync("select 1 from pg_catalog.pg_tables "
        + "where schemaname <> 'information_schema' and not starts_with(schemaname, 'pg_') limit 1", database: database);

    private Task<bool> HasDatabaseAsync(string name) => QueryAsync("select 1 from pg_catalog.pg_database where datname = @name", name);

    private Task<bool> HasRoleAsync(string name) => QueryAsync("select 1 from pg_catalog.pg_roles where rolname = @name", name);

    /// <returns>Whether there is a row.</returns>
    private async Task<bool> QueryAsync(string text, string? name = null, string? database = null)
    {
        // The host may be started inside a TransactionScope.
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        ShardForgeCommand command = (database is null ? node.Sql : node.Sql.ForDatabase(database)).CreateCommand(text);
        await using (command.ConfigureAwait(false))
        {
            // On a busy machine the default would end the host. A wait for the cluster has limits of its own.
            command.CommandTimeout = 0;
            if (name is not null)
                command.Parameters.AddWithValue("name", name);
            return await command.ExecuteScalarAsync(cancellationToken).ConfigureAwait(false) is not null;
        }
    }

    // Each attempt looks at what exists, so it can also follow one whose outcome is unknown.
    private async Task RetryAsync(Func<Task> attempt)
    {
        for (long begun = Stopwatch.GetTimestamp(); ;)
        {
            try
            {
                await attempt().ConfigureAwait(false);
                return;
            }
            catch (Exception error) when (MayPass(error) && Stopwatch.GetElapsedTime(begun) < PrivateListener.ReadyLimit)
            {
                await Task.Delay(s_pause, cancellationToken).ConfigureAwait(false);
                node.Node.ThrowIfDisposed();
            }
        }
    }

    private static bool MayPass(Exception error) => error is ShardForgeException { IsTransient: true }
        or DbException { IsTransient: true } or DbException { SqlState: SqlState.OutcomeUnknown };
}
