using System.Buffers.Binary;
using System.Data.Common;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Simulation;

/// <summary>Consumers in several processes compete for one replication slot, and apply its stream to one replica of a table.</summary>
/// <remarks>
/// Every transaction must apply without a conflict, and the replica must equal the table at the replica's position. The events of an outbox
/// must be those of the transactions that have committed by then.
/// </remarks>
internal sealed class SlotWorkload(Dice dice) : Workload
{
    private const int Rows = 6;
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock | CallKind.MayViolateConstraint;

    private readonly PgOutputReplica _replica = new();
    private readonly OutboxEvents _events = new();
    private readonly bool _hasPartitions = dice.OneIn(4);
    private int _nameCount, _outboxCount;
    private ulong _lastRead;

    public override IEnumerable<Func<Client, Task>> Roles => [WriteAsync, ConsumeAsync, UseSpareAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        const string Names = "create table names (id int primary key, name text not null, n int, body text)";
        string layout = !_hasPartitions ? "; alter table names add unique (name)" : """
            partition by range (id); create table names_0 partition of names for values from (0) to (3);
            create table names_1 partition of names default
            """;
        string outbox = !_hasPartitions ? "" : """
            partition by range (id); create table outbox_0 partition of outbox for values from (0) to (500);
            create table outbox_1 partition of outbox default
            """;
        await sql.QueryAsync($"""
            {Names} {layout}; create table sent (n int); create table outbox (id int, what text, primary key (id, what)) {outbox};
            create publication p for table names, outbox with (publish_via_partition_root)
            """);
        await sql.QueryAsync("select slot_name from pg_create_logical_replication_slot('s', 'pgoutput')");
    }

    // The last consumer must reach every commit, so that none of the writes goes unchecked.
    public override async Task AfterFaultsAsync(Client client, ISqlSession sql)
    {
        ulong end = (await client.Db.GetFeedPositionAsync()).Timestamp.Value;
        await StreamAsync(client, position => position > end);
        await CompareAsync(client.Db, CancellationToken.None);
    }

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => World.UntilAsync("slots and holds have owners", async () =>
    {
        List<ReplicationSlot> slots = await ReplicationSlot.ReadAllAsync(db.Node.Client, CancellationToken.None);
        return slots.Find(static slot => slot.IsTemporary)?.Name ?? db.Node.Client.Context.Holds?.All.Select(static hold => hold.Name)
            .FirstOrDefault(hold => ReplicationSlot.NameIn(hold) is not null && !slots.Exists(slot => slot.HoldName == hold));
    });

    // An invalidated slot stays so, and a node that the cluster has refused answers with the same SQLSTATE.
    private static bool MayBeUnusable =>
        (ErrorJudge.Since(TimeSpan.Zero) & (Effects.LostHistory | Effects.FullDisk | Effects.Refusal)) != Effects.None;

    // Other slots come and go beside the one that is consumed, and must not take its history with them.
    private static Task UseSpareAsync(Client client)
    {
        string name = $"spare{client.Dice.Below(2)}";
        string command = client.Dice.Pick(
            $"CREATE_REPLICATION_SLOT {name} {client.Dice.Pick("", "TEMPORARY")} LOGICAL pgoutput " +
                client.Dice.Pick("", "(snapshot 'nothing')"),
            $"DROP_REPLICATION_SLOT {name}", $"select pg_replication_slot_advance('{name}', pg_current_wal_lsn())", "IDENTIFY_SYSTEM",
            $"select pg_create_logical_replication_slot('{name}', 'pgoutput')", "select * from pg_replication_slots");
        return !client.Dice.OneIn(6) ? Task.CompletedTask
            : client.CallAsync($"runs {command}", CallKind.Writes | CallKind.MayBeInvalid, async _ =>
            {
                await using ISqlSession session = await client.OpenWireAsync("replication\0database\0");
                await session.QueryAsync(command);
            });
    }

    private Task WriteAsync(Client client)
    {
        int[] pair = [.. client.Dice.Some(Enumerable.Range(0, Rows), 2).Order()];
        string upsert = $"insert into names values ({pair[0]}, 'n{_nameCount++}', 0), ({pair[1]}, 'n{_nameCount++}', 0) "
            + "on conflict (id) do update set n = names.n + 1";
        string swap = $"{upsert}; update names set name = name || '~' where id in ({pair[0]}, {pair[1]}); update names a set name = "
            + $"(select rtrim(name, '~') from names where id = {pair.Sum()} - a.id) where id in ({pair[0]}, {pair[1]})";
        string write = client.Dice.Pick(upsert, upsert, _hasPartitions ? upsert : swap, $"delete from names where id = {pair[0]}",
            $"update names set n = n + 1 where id = {pair[0]}", $"delete from names where id = {pair[1]}; "
                + $"update names set id = {pair[1]} where id = {pair[0]}",
            $"update names set body = repeat('{dice.Letters(1)}', {client.Dice.Pick(1, 1, 17_000)}) where id = {pair[0]}; {upsert}");
        string text = client.Dice.OneIn(5) ? AnyDdl(write, upsert) : write;
        if (client.Dice.OneIn(3) && !text.StartsWith("vacuum", StringComparison.Ordinal))
            text += $"; {OutboxEvents.StatementsOf(_outboxCount++, () => client.Dice.Between(0, 999), client.Dice.OneIn(8))}";
        return client.SqlAsync($"runs {text}", Kind, sql => sql.QueryAsync(text));
    }

    // Writes to a table that their transaction publishes arrive as their net effect.
    private string AnyDdl(string write, string upsert)
    {
        string move = $"alter table {(_hasPartitions ? "names_0" : "names")} set (colocation = {dice.OneIn(2)})";
        string rewrite = $"alter table names alter n type {dice.Pick("int", "numeric")} using n + 0";
        string identity = _hasPartitions ? "truncate names_0"
            : $"alter table names replica identity {dice.Pick("default", "full", "using index names_name_key")}";
        return dice.Pick($"truncate names; {upsert}", $"{write}; truncate names; {upsert}", "vacuum full names", move, $"{write}; {move}",
            rewrite, $"{write}; {rewrite}", identity, $"{identity}; {write}", $"{upsert}; {identity}; {write}",
            $"lock table names; alter publication p drop table names; {upsert}; {write}; alter publication p add table names");
    }

    // The consumer confirms only some messages, also inside a transaction and with one added, and stops after any of them. It starts at the
    // slot's own position or at the last message that was read, so it gets some transactions again.
    private Task ConsumeAsync(Client client) => client.Node.Process.Host.Index % 2 == 1 ? Task.CompletedTask
        : client.CallAsync("consumes the slot", CallKind.Writes, async token =>
        {
            int left = client.Dice.Between(1, 120);
            await StreamAsync(client, _ => left-- == 0 || client.IsStopping);
            await CompareAsync(client.Db, token);
        });

    private async Task StreamAsync(Client client, Func<ulong, bool> endsAt)
    {
        PgOutputReplica.Reader reader = _replica.Open();
        Func<byte[], bool> readEvent = _events.Open();
        (ulong start, ulong added) = (client.Dice.OneIn(2) ? _lastRead : 0, client.Dice.OneIn(2) ? 1UL : 0);
        string command = $"START_REPLICATION SLOT s LOGICAL {start >> 32:X}/{(uint)start:X} "
            + "(proto_version '1', publication_names 'p', messages 'true')";
        try
        {
            await using WireSession session = await client.OpenWireAsync("replication\0database\0");
            await session.StreamAsync(command, message =>
            {
                if (message[0] == 'w' && !readEvent(message))
                    reader.Read(message.AsSpan(25));
                ulong position = _lastRead = BinaryPrimitives.ReadUInt64BigEndian(message.AsSpan(1));
                return endsAt(position) ? null : position > 0 && client.Dice.OneIn(3) ? position + added : 0;
            });
        }
        catch (DbException error) when (error.SqlState == "55006" || (error.SqlState == "55000" && MayBeUnusable))
        {
            client.Note($"cannot have the slot: {error.Message}");
        }
    }

    private async Task CompareAsync(ShardForgeCluster db, CancellationToken cancellationToken)
    {
        (ulong position, string[] applied) = (_replica.Position, [.. _replica.Rows]);
        if (position == 0)
            return;
        try
        {
            List<string> rows = await db.Sql.ReadTableAsync("names", new FeedPosition(new Timestamp(position - 1)), cancellationToken)
                .Select(static row => $"{row["id"]}|{row["name"]}|{row["n"]}|{row["body"]}").Order(StringComparer.Ordinal)
                .ToListAsync(cancellationToken);
            Report.Count("replicas compared");
            if (!rows.SequenceEqual(applied, StringComparer.Ordinal))
                Report.Fail($"At {position}, the table has {string.Join(' ', rows)}, but the slot has given {string.Join(' ', applied)}.");
            List<string> sent = await db.Sql.ReadTableAsync("sent", new FeedPosition(new Timestamp(position - 1)), cancellationToken)
                .Select(static row => $"{row["n"]}").Order(StringComparer.Ordinal).ToListAsync(cancellationToken);
            string[] arrived = [.. _events.TransactionsBelow(position).Order(StringComparer.Ordinal)];
            if (!sent.SequenceEqual(arrived, StringComparer.Ordinal))
                Report.Fail($"At {position}, {string.Join(' ', sent)} have sent events, but the slot has {string.Join(' ', arrived)}.");
        }
        catch (HistoryGoneException)
        {
            // The slot has moved on, and its hold with it.
        }
    }
}
