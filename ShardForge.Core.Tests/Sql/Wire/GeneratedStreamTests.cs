using System.Net;
using System.Text.RegularExpressions;
using Npgsql;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.Sessions;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>For generated transactions, a slot sends the messages that PostgreSQL sends, each with the same relation.</summary>
/// <remarks>
/// <c>SHARDFORGE_SEED</c> selects the statements, and <c>SHARDFORGE_STATEMENTS</c> their number. SQL leaves open in which order a statement
/// finds its rows, so PostgreSQL scans by key, and the changes of a statement that searches several partitions are compared sorted.
/// So are those of a COPY into partitions, which PostgreSQL writes in groups.
/// </remarks>
[Category("Seeded")]
public sealed partial class GeneratedStreamTests
{
    private const int RoundStatements = 120;

    private const string Tables = """
        create type mood as enum ('calm', 'glad');
        create table part (id int, k int, v text, primary key (id, k)) partition by list (k);
        create table part_0 partition of part for values in (0);
        create table part_1 (v text, k int not null, id int not null); alter table part attach partition part_1 for values in (1);
        create table part_2 partition of part for values in (2, 3) partition by hash (id);
        create table part_2a partition of part_2 for values with (modulus 2, remainder 0);
        create table part_2b partition of part_2 for values with (modulus 2, remainder 1);
        create table box (id int primary key, v text, n int default 1, m mood default 'calm');
        create table log (what text); alter table log replica identity full;
        create table parent (id int primary key, v text);
        create table son (id int primary key references parent on delete cascade on update cascade);
        create table daughter (id int primary key, p int unique references parent on delete set null on update cascade);
        create table grandson (id int primary key references son on delete cascade on update cascade);
        create function note() returns trigger language plpgsql as $$
            declare what text := left(tg_when, 1) || left(tg_op, 1);
            begin
                if tg_op = 'DELETE' then what := what || (to_jsonb(old) ->> 'id');
                elsif tg_op <> 'TRUNCATE' then what := what || (to_jsonb(new) ->> 'id'); end if;
                insert into log values (what);
                return new;
            end $$;
        create function refill(n int) returns int language plpgsql as
            $$ begin insert into box (id) values (n); truncate box; insert into box (id) values (n); return n; end $$
        """;

    private static readonly string[] s_triggers =
    [
        "create trigger note after insert or update or delete on box for each row execute function note()",
        "create trigger early before insert on box for each row execute function note()",
        "create trigger first before truncate on box execute function note(); "
            + "create trigger last after truncate on box execute function note()",
        "create trigger note after insert on part for each row execute function note()",
        "create trigger note after delete on son for each row execute function note()",
    ];

    // Each @ is a new id, ! the same as the last one, ~ a recent one, and # a number from 0 to 3.
    private static readonly string[] s_writes =
    [
        "insert into part (id, k, v) values (@, #, 'a'), (@, #, 'b'), (@, #, 'c'), (@, #, 'd')",
        "insert into part (id, k, v) select n, n % 4, 'e' from unnest(array[@, @, @, @, @, @]) n order by n desc",
        "insert into part (id, k, v) values (@, #, 'f'), (~, #, 'g'), (@, #, 'h') on conflict (id, k) do nothing",
        "insert into part (id, k, v) values (@ + 9000, 3, 'f'), (~, #, 'g'), (@ + 9000, 0, 'h') on conflict (id, k) do update set v = 'i'",
        "insert into part_2 (id, k) values (@, 2), (@, 3), (@, 2), (@, 2)", "sorted: copy part (id, k) from stdin: @ #,@ #,@ #,@ #",
        "update part set k = # where id = ~ and k = #", "update part set k = id % 4, v = 'j' where k = 0 and id > ~",
        "update part set k = id % 2 * 2 + 1 where k = 1", "delete from part where id = ~ and k = #",
        "sorted: update part set v = 'k' where id > ~", "sorted: delete from part where id < ~",
        "merge into part using (values (@, #), (@, #), (@, #)) s (id, k) on part.id = s.id and part.k = s.k "
            + "when not matched then insert (id, k) values (s.id, s.k)",
        "with moved as (delete from box where id = ~ returning id) insert into part (id, k) select id + 5000, # from moved",
        "insert into box (id, v) values (@, 'a'), (@, 'b')", "insert into box (id, v) values (@, 'c')",
        "insert into box (id) values (~) on conflict (id) do update set v = 'd'", "update box set v = 'e' where id > ~",
        "update box set id = @ where id = ~", "delete from box where id < ~", "copy box (id, n) from stdin: @ #,@ #",
        "insert into box (id) values (@), (@ + 1), (@ + 2); merge into box using generate_series(! - 3, ! + 2) s on id = s "
            + "when matched then update set v = 'f' when not matched then insert (id) values (s); select @, @, @",
        "insert into box (id) values (@), (@ + 1), (@ + 2); merge into box using generate_series(! - 3, ! + 2) s on id = s "
            + "when matched and s = ! + 2 then delete when matched then update set v = 'g' "
            + "when not matched then insert (id) values (s); select @, @, @",
        "insert into parent values (@); insert into son values (!); insert into daughter values (!, !); insert into grandson values (!)",
        "insert into parent values (@), (@); insert into son values (! - 1), (!); insert into daughter values (! - 1, ! - 1), (!, !)",
        "delete from parent where id > ~", "update parent set id = id - 100000 where id > ~",
        "select pg_logical_emit_message(true, 'event@', '')", "select refill(@)",
        "do $$ begin insert into part (id, k) values (@, #), (@, #); truncate box; alter table part drop v; perform 1 / 0; "
            + "exception when division_by_zero then insert into box (id) values (@); end $$",
    ];

    private static readonly string[] s_definitions =
    [
        "truncate box", "truncate box", "truncate part", "truncate box, part restart identity", "truncate parent cascade",
        "truncate son, grandson", "truncate log", "partition: part_0", "partition: part_1", "partition: part_2a",
        "alter table box add column if not exists x int default #", "alter table box drop column if exists x",
        "alter table part add column if not exists x text default 'x#'", "alter table part drop column if exists x",
        "alter table box drop v; alter table box add v varchar(1#)", "alter table box alter n type bigint using n + 1",
        "alter table box alter n type int", "alter table box alter id type bigint", "alter table box alter id type int",
        "alter table part alter v type varchar(2#) using 'p#'", "alter table box replica identity full",
        "alter table box replica identity default", "create index on box (n)",
        "alter table box drop constraint box_pkey; alter table box add primary key (id)",
        "alter table box rename to crate; insert into crate (id) values (@); alter table crate rename to box",
        "alter table box rename n to o; insert into box (id, o) values (@, #); alter table box rename o to n",
        "alter type mood rename value 'calm' to 'still'; insert into box (id, m) values (@, 'still'); "
            + "alter type mood rename value 'still' to 'calm'",
        "create table part_9 partition of part for values in (9); insert into part (id, k) values (@, 9), (@, #), (@, 9); "
            + "drop table part_9",
        "insert into part (id, k) values (@, 0); alter table part detach partition part_0; insert into part_0 (id, k) values (@, 0); "
            + "alter table part attach partition part_0 for values in (0)",
        "create table brief (id int primary key, m mood); insert into brief values (@, 'glad'), (@, 'calm'); drop table brief",
        "create type shape as enum ('s#'); create table brief as select @ as id, enum_first(null::shape) s; drop type shape cascade; "
            + "insert into brief values (@); drop table brief",
        "insert into box (id) values (@); alter publication p set (publish = 'update'); insert into box (id) values (@); "
            + "alter publication p set (publish = ACTIONS)",
    ];

    [Test]
    public async Task Generated_transactions_arrive_as_from_PostgreSQL()
    {
        using PostgresServer postgres =
            PostgresServer.TryStart(isLogical: true) ?? throw new IgnoreException("There is no PostgreSQL on this machine.");
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : 1;
        int count = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_STATEMENTS"), out given) ? given : 3 * RoundStatements;
        await using WireNode node = await WireNode.OpenAsync();
        Random random = new(seed);
        List<string> differences = [];
        for (int round = 0; round * RoundStatements < count && differences.Count < 5; round++)
        {
            string database = round == 0 ? "postgres" : $"round{round}";
            await using NpgsqlConnection ours = await OpenAsync(node.EndPoint, database);
            await using NpgsqlConnection theirs = await OpenAsync(postgres.EndPoint, database);
            await RunAsync(theirs, "set enable_seqscan = off; set enable_bitmapscan = off; set enable_hashjoin = off; "
                + "set enable_mergejoin = off; set jit = off");
            Round generated = new(random, ours, theirs, isViaRoot: round % 2 == 0);
            await generated.RunAsync();
            List<string> sent = await ReadAsync(node.EndPoint, database), expected = await ReadAsync(postgres.EndPoint, database);
            Assert.That(expected, Is.Not.Empty);
            int at = sent.Zip(expected).TakeWhile(static pair => pair.First == pair.Second).Count();
            if (at < Math.Max(sent.Count, expected.Count))
                differences.Add(generated.Describe(sent.ElementAtOrDefault(at) ?? "", expected.ElementAtOrDefault(at) ?? ""));
            differences.AddRange(generated.Errors.Take(1));
        }

        Assert.That(differences.Count, Is.Zero, $"SHARDFORGE_SEED={seed}\n{string.Join("\n\n", differences)}");
    }

    private static async Task<NpgsqlConnection> OpenAsync(IPEndPoint server, string database)
    {
        if (database != "postgres")
        {
            await using NpgsqlConnection first = await OpenAsync(server, "postgres");
            Assert.That(await RunAsync(first, $"create database {database}"), Is.Null);
        }

        NpgsqlConnectionStringBuilder settings = WireNode.ConnectionString(server);
        (settings.Database, settings.Pooling) = (database, false);
        NpgsqlConnection connection = new(settings.ConnectionString);
        await connection.OpenAsync();
        return connection;
    }

    /// <returns>The SQLSTATE of its error, or null.</returns>
    private static async Task<string?> RunAsync(NpgsqlConnection connection, string statement)
    {
        try
        {
            if (statement.Split(" from stdin: ") is [string table, string rows])
            {
                await using TextWriter data = await connection.BeginTextImportAsync($"{table} from stdin");
                await data.WriteAsync(rows.Replace(' ', '\t').Replace(',', '\n') + "\n");
                return null;
            }

            await using NpgsqlCommand command = new(statement, connection);
            await command.ExecuteNonQueryAsync();
            return null;
        }
        catch (PostgresException error)
        {
            return error.SqlState;
        }
    }

    private static async Task<List<string>> ReadAsync(IPEndPoint server, string database)
    {
        using SlotConsumer consumer = await SlotConsumer.ConnectAsync(server, database);
        consumer.ShowsColumns = true;
        await consumer.StartAsync(messages: true);
        List<string> transactions = [];
        while (await consumer.ReadTransactionAsync() is not "M end" and { } transaction)
        {
            transactions.Add(Unordered().Replace(
                transaction, static match => string.Join("; ", match.Value.Split("; ").Order(StringComparer.Ordinal))));
        }

        await consumer.EndAsync();
        await consumer.Client.ReadAsync();
        Assert.That(await consumer.AskAsync("DROP_REPLICATION_SLOT s WAIT"), Does.EndWith("_SLOT\0ZI"));
        return transactions;
    }

    [GeneratedRegex("(?<=M <; )(?!M >).*?(?=; M >)", RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 60_000)]
    private static partial Regex Unordered();

    /// <summary>Runs the same transactions on both servers, in a database of their own.</summary>
    private sealed class Round(Random random, NpgsqlConnection ours, NpgsqlConnection theirs, bool isViaRoot)
    {
        private readonly string _actions = random.Next(6) switch
        {
            0 => "'insert'",
            1 => "'update, delete'",
            2 => "'insert, delete, truncate'",
            _ => "'insert, update, delete, truncate'",
        };

        private readonly List<string> _setup = [];
        private readonly List<List<string>> _transactions = [];
        private int _id = 10;

        /// <summary>The statements that have failed on only one server, or in another way.</summary>
        public List<string> Errors { get; } = [];

        public async Task RunAsync()
        {
            _setup.AddRange(s_triggers.Where(_ => random.Next(3) == 0));
            _setup.Add($"create publication p for {(random.Next(2) == 0 ? "all tables" : "table part, box, log, parent, son, daughter")} "
                + $"with (publish = {_actions}, publish_via_partition_root = {isViaRoot})");
            foreach (string statement in (string[])[Tables, .. _setup, "select pg_create_logical_replication_slot('s', 'pgoutput')"])
                Assert.That((await OnAsync(ours, statement), await OnAsync(theirs, statement)), Is.EqualTo(default((string, string))));
            for (int count = 0; count < RoundStatements; count += _transactions[^1].Count)
                await RunTransactionAsync();
            await BothAsync("select pg_logical_emit_message(true, 'end', '')");

            static Task<string?> OnAsync(NpgsqlConnection connection, string statement) =>
                GeneratedStreamTests.RunAsync(connection, statement);
        }

        public string Describe(string sent, string expected)
        {
            (string[] ourChanges, string[] theirChanges) = (sent.Split("; "), expected.Split("; "));
            int same = ourChanges.Zip(theirChanges).TakeWhile(static pair => pair.First == pair.Second).Count();
            IEnumerable<string> statements =
                _transactions.Where((_, number) => theirChanges[0] == $"M {number}").SelectMany(static each => each);
            return string.Join('\n', (string[])[.. _setup, .. statements, $"After {same} equal messages, the slot has:",
                .. ourChanges.Skip(same).Take(8), "PostgreSQL has:", .. theirChanges.Skip(same).Take(8)]);
        }

        // A message names the transaction. Without one, a single change takes the path that writes no journal.
        private async Task RunTransactionAsync()
        {
            _transactions.Add([]);
            int length = random.Next(1, 12);
            await BothAsync(length == 1 ? "begin" : $"begin; select pg_logical_emit_message(true, '{_transactions.Count - 1}', '')");
            await BothAsync("savepoint marked");
            for (int i = 0; i < length; i++)
            {
                string statement = Fill(random.Next(20) switch
                {
                    0 => "savepoint marked",
                    1 => "rollback to marked",
                    < 9 => s_definitions[random.Next(s_definitions.Length)],
                    _ => s_writes[random.Next(s_writes.Length)],
                });
                _transactions[^1].Add(statement);
                if (!await StepAsync(statement))
                {
                    _transactions[^1].Add("-- That has failed.");
                    await BothAsync("rollback to marked");
                }
            }

            await BothAsync(random.Next(15) == 0 ? "rollback" : "commit");
        }

        private Task<bool> StepAsync(string statement) => statement.Split(": ", 2) switch
        {
            ["sorted", string unordered] => SortedAsync(unordered, unordered),

            // PostgreSQL does not send the truncate of a partition that is published as its root. A slot sends the deletes.
            ["partition", string table] when isViaRoot && _actions.Contains("truncate", StringComparison.Ordinal) =>
                SortedAsync($"truncate {table}", $"delete from {table}"),
            ["partition", string table] => BothAsync($"truncate {table}"),
            _ => BothAsync(statement),
        };

        private async Task<bool> SortedAsync(string statement, string theirStatement) =>
            await BothAsync("select pg_logical_emit_message(true, '<', '')") && await BothAsync(statement, theirStatement)
            && await BothAsync("select pg_logical_emit_message(true, '>', '')");

        private string Fill(string template) => string.Concat(template.Replace("ACTIONS", _actions, StringComparison.Ordinal)
            .Select(letter => letter switch
            {
                '@' => $"{++_id}",
                '!' => $"{_id}",
                '~' => $"{_id - random.Next(10)}",
                '#' => $"{random.Next(4)}",
                _ => $"{letter}",
            }));

        private async Task<bool> BothAsync(string statement, string? theirStatement = null)
        {
            string? our = await GeneratedStreamTests.RunAsync(ours, statement);
            string? their = await GeneratedStreamTests.RunAsync(theirs, theirStatement ?? statement);
            if (our != their)
                Errors.Add($"{string.Join('\n', _transactions[^1])}\ngives {our ?? "no error"}, and in PostgreSQL {their ?? "no error"}");
            return (our ?? their) is null;
        }
    }
}
