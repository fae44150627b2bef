using System.Buffers.Binary;
using System.Data.Common;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Simulation;

/// <summary>Consumers in several processes compete for one replication slot, and apply its stream to one replica of a table.</summary>
/// <remarks>
/// Every transaction must apply without a conflict, and the replica must equal the table at the replica's position. The events of an outbox
/// must be those of the transactions that have committed by then.
/// </remarks>
internal sealed class SlotWorkload : Workload
{
    private const int Rows = 6;

    private readonly PgOutputReplica _replica = new();
    private readonly OutboxEvents _events = new();
    private int _nameCount, _outboxCount;
    private ulong _lastRead;

    public override IEnumerable<Func<Client, Task>> Roles => [WriteAsync, ConsumeAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await sql.QueryAsync("create table names (id int primary key, name text unique, n int); create table sent (n int); "
            + "create table outbox (id int, what text, primary key (id, what)); create publication p for table names, outbox");
        await sql.QueryAsync("select slot_name from pg_create_logical_replication_slot('s', 'pgoutput')");
    }

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => CompareAsync(db, CancellationToken.None);

    // An invalidated slot stays so, and a node that the cluster has refused answers with the same SQLSTATE.
    private static bool MayBeUnusable =>
        (ErrorJudge.Since(TimeSpan.Zero) & (Effects.LostHistory | Effects.FullDisk | Effects.Refusal)) != Effects.None;

    private Task WriteAsync(Client client)
    {
        int[] pair = [.. client.Dice.Some(Enumerable.Range(0, Rows), 2).Order()];
        string upsert = $"insert into names values ({pair[0]}, 'n{_nameCount++}', 0), ({pair[1]}, 'n{_nameCount++}', 0) "
            + "on conflict (id) do update set n = names.n + 1";
        string swap = $"{upsert}; update names set name = name || '~' where id in ({pair[0]}, {pair[1]}); update names a set name = "
            + $"(select rtrim(name, '~') from names where id = {pair.Sum()} - a.id) where id in ({pair[0]}, {pair[1]})";
        string move = $"alter table names set (colocation = {client.Dice.OneIn(2)})";
        string text = client.Dice.OneIn(12) ? client.Dice.Pick($"truncate names; {upsert}", "vacuum full names", move, $"{swap}; {move}")
            : client.Dice.Pick(upsert, swap, $"delete from names where id = {pair[0]}");
        if (client.Dice.OneIn(3) && !text.StartsWith("vacuum", StringComparison.Ordinal))
            text += $"; {OutboxEvents.StatementsOf(_outboxCount++, () => client.Dice.Between(0, 999))}";
        return client.SqlAsync($"runs {text}", CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock, sql => sql.QueryAsync(text));
    }

    // The consumer confirms only some messages, also inside a transaction and with one added, and stops after any of them. It starts at the
    // slot's own position or at the last message that was read, so it gets some transactions again.
    private Task ConsumeAsync(Client client) => client.Node.Process.Host.Index % 2 == 1 ? Task.CompletedTask
        : client.CallAsync("consumes the slot", CallKind.Writes, async token =>
        {
            PgOutputReplica.Reader reader = _replica.Open();
            Func<byte[], bool> readEvent = _events.Open();
            int left = client.Dice.Between(1, 120);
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
                    return left-- == 0 || client.IsStopping ? null : position > 0 && client.Dice.OneIn(3) ? position + added : 0;
                });
            }
            catch (DbException error) when (error.SqlState == "55006" || (error.SqlState == "55000" && MayBeUnusable))
            {
                client.Note($"cannot have the slot: {error.Message}");
                return;
            }

            await CompareAsync(client.Db, token);
        });

    private async Task CompareAsync(ShardForgeCluster db, CancellationToken cancellationToken)
    {
        (ulong position, string[] applied) = (_replica.Position, [.. _replica.Rows]);
        if (position == 0)
            return;
        try
        {
            List<string> rows = await db.Sql.ReadTableAsync("names", new FeedPosition(new Timestamp(position - 1)), cancellationToken)
                .Select(static row => $"{row["id"]}|{row["name"]}|{row["n"]}").Order(StringComparer.Ordinal).ToListAsync(cancellationToken);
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
