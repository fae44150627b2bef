using Npgsql.Replication;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

/// <summary>The settings and privileges that following needs. Nothing here changes a database.</summary>
internal static class Prerequisites
{
    private const int RowsComparedMax = 1_000;

    public static async Task CheckServersAsync(Link source, Link target, Findings findings, CancellationToken cancellationToken)
    {
        string?[] facts = (await source.QueryAsync("""
            select current_setting('wal_level'), pg_is_in_recovery(), has_database_privilege(current_database(), 'create'), current_user,
                   current_setting('max_replication_slots', true)::int - (select count(*) from pg_replication_slots),
                   current_setting('max_wal_senders', true)::int - (select count(*) from pg_stat_replication),
                   current_setting('application_name')
            """))[0];
        if (facts[0] != "logical")
            findings.Problem($"The source has wal_level = {facts[0]}. Run there 'alter system set wal_level = logical', and restart it.");
        if (facts[1] == "t")
            findings.Problem("The source is a standby, which cannot create a publication. Follow its primary.");
        if (facts[2] != "t")
            findings.Problem($"The role {facts[3]} needs the privilege CREATE on the source's database.");
        foreach ((string setting, string? free) in new[] { ("max_replication_slots", facts[4]), ("max_wal_senders", facts[5]) })
        {
            if (free is not null && int.Parse(free) < 2)
                findings.Problem($"The source has room for {free} more under {setting}, and two are needed. Raise it, and restart.");
        }

        foreach (string publication in await target.ListAsync("select pubname from pg_publication where puballtables"))
        {
            findings.Difference($"The target's publication {publication} is for all tables, so its subscribers would get the follower's "
                + $"own tables in the schema {FollowState.Schema}, and stop unless they have them. Publish tables by schema or by name.");
        }

        const string Session = "select from pg_stat_activity where application_name = $1 and datname = current_database()";
        if (await target.ExistsAsync(Session, facts[6]!))
            findings.Problem("The source and the target are the same database.");
        try
        {
            await using LogicalReplicationConnection connection = await source.Endpoint.OpenReplicationAsync(facts[6]!, cancellationToken);
        }
        catch (ServerException refusal) when (refusal.SqlState is not null)
        {
            findings.Problem($"The source refuses a replication connection ({refusal.Reason}). The role needs the attribute REPLICATION.");
        }

        foreach (string slot in await source.ListAsync(
            "select slot_name from pg_replication_slots where slot_name ~ '^shardforge_follow' and not active "
            + "and database = current_database()"))
        {
            findings.Note($"Nobody reads the source's slot {slot}. If its target is gone, run: shardforge follow abandon --slot {slot}");
        }
    }

    public static async Task CheckTablesAsync(Link source, DatabaseSchema schema, Findings findings)
    {
        foreach (string problem in SchemaComparison.FindUnpublishable(schema))
            findings.Problem(problem);
        Dictionary<string, Relation> carried = schema.WithRows.Concat(schema.All.Where(static relation => relation.Kind is 'S' or 'p'))
            .ToDictionary(static relation => $"{relation.Id}");
        foreach (string?[] row in await source.QueryAsync("""
            select oid, current_user, has_table_privilege(oid, 'select') and has_schema_privilege(relnamespace, 'usage'),
                   relkind = 'S' or pg_has_role(relowner, 'usage'), relrowsecurity and row_security_active(oid)
            from pg_class where relkind in ('r', 'S', 'p') and not (select rolsuper from pg_roles where rolname = current_user)
            """))
        {
            if (!carried.TryGetValue(row[0]!, out Relation? relation))
                continue;
            if (row[2] != "t" && relation.Kind != 'p')
                findings.Problem($"The role {row[1]} may not read {relation.Name} at the source. Grant it SELECT, and schema USAGE.");
            if (row[3] != "t")
                findings.Problem($"The role {row[1]} must own {relation.Name} to {(relation.IsLogged ? "publish" : "close")} it. "
                    + "Make it a member of the owner.");
            if (row[4] == "t" && relation.Kind != 'p')
                findings.Problem($"Row-level security hides rows of {relation.Name} from the role {row[1]}. Give it BYPASSRLS.");
        }
    }

    /// <summary>Lists the writers of the source that act as a replica, and so would pass the <see cref="Fence"/>.</summary>
    public static async Task CheckReplicasAsync(Link source, Findings findings)
    {
        foreach (string subscription in await source.ListAsync(
            "select subname from pg_subscription join pg_database d on d.oid = subdbid where subenabled and datname = current_database()"))
        {
            findings.Difference($"The subscription {subscription} writes to the source, and its changes would be lost. Disable it.");
        }

        if (await FollowState.ReadAsync(source) is { Stage: Stage.Active })
            findings.Difference("The source follows another database, whose changes would be lost. Finish or abandon that first.");
    }

    /// <summary>Whether a copy would delete rows that only the target has. Migrations may have put some on both sides.</summary>
    public static async Task<bool> WouldLoseRowsAsync(Link source, Link target, Relation table, Relation twin)
    {
        string Rows(Relation side) => $"select md5(row({string.Join(", ", table.Carried.Select(static column => column.Sql))})::text) "
            + $"from {side.Only} limit {RowsComparedMax + 1}";
        List<string> rows = await target.ListAsync(Rows(twin));
        return rows.Count > RowsComparedMax || (rows.Count > 0 && rows.Except(await source.ListAsync(Rows(table))).Any());
    }
}
