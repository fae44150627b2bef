namespace ShardForge.Tests.Simulation;

/// <summary>Autocommit statements beside schema changes, with large values, large transactions and contended constraints.</summary>
/// <remarks>An order is one insert of one or many lines. The final check of all tables covers the indexes and constraints.</remarks>
internal sealed class OrderWorkload : Workload
{
    private const CallKind BesideDdl = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock;

    private static readonly string[] s_changes =
    [
        "create index if not exists by_price on lines (price)", "create unique index if not exists by_line on lines (line, id)",
        "drop index if exists by_price, by_line", "alter table lines add if not exists extra int default 7",
        "alter table lines drop if exists extra", "alter table lines alter price type bigint", "alter table lines alter price type int",
        "alter table lines set (colocation = false)", "alter table lines set (colocation = true)", "analyze lines",
        "create unique index if not exists only_child on children (parent)", "drop index if exists only_child",
        "alter table children drop constraint if exists has_parent, add constraint has_parent foreign key (parent) references parents",
        "alter table children drop constraint if exists has_parent",
    ];

    private static readonly string[] s_races =
    [
        "insert into parents values ($1 % 4, $1 % 3)", "delete from parents where id = $1 % 4",
            "update parents set code = $1 % 3 where id = $1 % 4",
        "insert into children values ($1 % 5, $1 % 4) on conflict (id) do update set parent = excluded.parent",
        "delete from children where id = $1 % 5",
    ];

    private readonly Outcomes _orders = new("order");
    private readonly Dictionary<int, (int Lines, int NoteLength)> _sizes = [];
    private readonly Dictionary<int, (int Begun, int Done)> _raises = [];

    public override IEnumerable<Func<Client, Task>> Roles => [OrderAsync, LookUpAsync, RaceAsync, MigrateAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync("""
        create table lines (id int, line int, price int, note text, primary key (id, line));
        create table parents (id int primary key, code int unique);
        create table children (id int primary key, parent int constraint has_parent references parents)
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?[]> stored = await sql.QueryAsync("select distinct id from lines");
        _orders.Check(stored.Select(static row => row[0]));
        foreach (int id in _sizes.Keys.Where(id => stored.Exists(row => row[0] == $"{id}")))
            await CheckOrderAsync(sql, id);
    }

    private static Task RaceAsync(Client client)
    {
        (string statement, int number) = (client.Dice.Pick(s_races), client.Dice.Below(60));
        return client.SqlAsync($"runs {statement} with {number}", BesideDdl | CallKind.MayViolateConstraint,
            sql => sql.QueryAsync(statement, number));
    }

    private static Task MigrateAsync(Client client)
    {
        string statement = client.Dice.Pick(s_changes);
        CallKind kind = BesideDdl | (statement.Contains("children", StringComparison.Ordinal) ? CallKind.MayViolateConstraint : default);
        return client.Dice.OneIn(9) ? client.SqlAsync($"runs {statement}", kind, sql => sql.QueryAsync(statement)) : Task.CompletedTask;
    }

    private async Task OrderAsync(Client client)
    {
        if (_orders.Acknowledged.Count > 0 && client.Dice.OneIn(2))
        {
            int old = ChooseRecent(client);
            _raises[old] = _raises[old] with { Begun = _raises[old].Begun + 1 };
            Outcome outcome = await client.SqlAsync(
                $"raises the price of order {old}", BesideDdl, sql =>
                    sql.QueryAsync("update lines set price = price + 1 where id = $1 and line = 1", old));
            _raises[old] =
                (_raises[old].Begun - (outcome == Outcome.NotDone ? 1 : 0), _raises[old].Done + (outcome == Outcome.Done ? 1 : 0));
            return;
        }

        (int id, int lines) = (_orders.Add(), client.Dice.OneIn(10) ? client.Dice.Between(2, 60) : 1);
        string note = client.Dice.Letters(lines == 1 && client.Dice.OneIn(25) ? client.Dice.Between(3_000, 80_000) : 20);
        (_sizes[id], _raises[id]) = ((lines, note.Length), default);
        _orders[id] = await client.SqlAsync($"inserts order {id} with {lines} lines", BesideDdl, sql => lines == 1
            ? sql.QueryAsync("insert into lines (id, line, price, note) values ($1, 1, 0, $2)", id, note)
            : sql.QueryAsync("insert into lines (id, line, price, note) select $1::int, i, 0, $2::text from generate_series(1, $3::int) i",
                id, note, lines));
    }

    private Task LookUpAsync(Client client)
    {
        if (_orders.Acknowledged.Count == 0)
            return Task.CompletedTask;
        int id = ChooseRecent(client);
        return client.SqlAsync($"looks up order {id}", CallKind.MayConflict, sql => CheckOrderAsync(sql, id));
    }

    private int ChooseRecent(Client client) => _orders.Acknowledged[^Math.Min(_orders.Acknowledged.Count, client.Dice.Between(1, 3))];

    private async Task CheckOrderAsync(ISqlSession sql, int id)
    {
        int least = _raises[id].Done;
        List<string?[]> lines = await sql.QueryAsync("select price, note from lines where id = $1 order by line", id);
        if (lines.Count != _sizes[id].Lines || lines.Exists(line => line[1]?.Length != _sizes[id].NoteLength))
            Report.Fail($"Order {id} has {lines.Count} of its {_sizes[id].Lines} lines, or a wrong note.");
        if (int.Parse(lines[0][0]!) is var price && (price < least || price > _raises[id].Begun))
            Report.Fail($"The price of order {id} is {price} after at least {least} and at most {_raises[id].Begun} raises.");
    }
}
