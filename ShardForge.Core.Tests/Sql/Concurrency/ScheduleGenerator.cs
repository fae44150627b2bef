namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Makes the schedule of a seed: the statements of two to four sessions, interleaved.</summary>
/// <remarks>
/// Each schedule uses only a few workloads, and mostly one table and two of its rows, so that its sessions meet. A statement that changes
/// several rows changes no unique column, because the order of its rows would then decide whether it fails.
/// </remarks>
internal sealed class ScheduleGenerator
{
    public const int SessionsMax = 4;

    /// <summary><c>account</c> and <c>stock</c> have the same columns, but only <c>account</c> is referenced by foreign keys.</summary>
    public const string Tables = """
        create table account (id int primary key, code int unique, grp int, n int check (n >= 0));
        create index account_grp on account (grp);
        create table stock (id int primary key, code int unique, grp int, n int check (n >= 0));
        create index stock_grp on stock (grp);
        create table item (id int primary key, account int references account on delete cascade on update cascade, n int);
        create index on item (account);
        create table note (id int primary key, account int references account on delete set null on update restrict,
            code int references account (code) deferrable initially deferred);
        create table archive (id int, n int);
        create table invoice (no int);
        create function next_invoice() returns int volatile language sql as
            'select pg_advisory_xact_lock(1); insert into invoice select coalesce(max(no), 0) + 1 from invoice returning no';
        create function add_stock(wanted int, amount int) returns bigint volatile language sql as
            'update stock set n = n + amount where id = wanted; select sum(n)::bigint from stock'
        """;

    public const string Rows = """
        delete from note; delete from item; delete from account; delete from stock; delete from archive; delete from invoice;
        insert into account values (1, 10, 1, 100), (2, 20, 0, 100), (3, 30, 1, 100), (4, 40, 0, 100);
        insert into stock values (1, 10, 1, 100), (2, 20, 0, 100), (3, 30, 1, 100), (4, 40, 0, 100);
        insert into item values (1, 1, 0), (2, 3, 0), (3, 3, 0);
        insert into note values (1, 3, 40)
        """;

    /// <summary>Reads every table, and some of them through their secondary indexes too.</summary>
    public const string FinalRead = """
        select 'account', * from account; select 'stock', * from stock; select 'item', * from item; select 'note', * from note;
        select 'archive', * from archive; select 'invoice', * from invoice;
        select 'by code', id from stock where code in (10, 20, 50) union all select 'by grp', id from stock where grp = 1
        """;

    private static readonly string[] s_rowModes = ["update", "no key update", "share", "key share"];

    private static readonly string[] s_tableModes =
    [
        "access share", "row share", "row exclusive", "share update exclusive", "share", "share row exclusive", "exclusive",
        "access exclusive",
    ];

    private readonly Random _random;
    private readonly Action[] _workloads;
    private readonly string _hotTable;
    private readonly string[] _levels;
    private List<Step> _steps = [];
    private int _session, _names;
    private bool _isInTransaction;

    private ScheduleGenerator(int seed, string[] allowed)
    {
        _random = new Random(seed);
        (string Name, Action Add)[] all =
        [
            ("write", Write), ("read", Read), ("rowlock", LockRows), ("join", Join), ("key", ChangeKey), ("upsert", Upsert),
            ("merge", Merge), ("foreignkey", UseForeignKey), ("savepoint", UseSavepoint), ("error", Fail), ("ddl", ChangeSchema),
            ("migration", Migrate), ("locktable", LockTable), ("advisory", LockAdvisory), ("function", CallFunction),
            ("guard", WriteUnderGuard),
        ];
        if (allowed.Except(all.Select(static workload => workload.Name)).FirstOrDefault() is { } unknown)
            throw new ArgumentException($"'{unknown}' is none of {string.Join(", ", all.Select(static workload => workload.Name))}.");
        Action[] possible = [.. all.Where(each => allowed.Length == 0 || allowed.Contains(each.Name)).Select(static each => each.Add)];
        _workloads = [Write, .. _random.GetItems(possible, _random.Next(2, 5))];
        _hotTable = _workloads.Contains(UseForeignKey) ? "account"
            : _workloads.Contains(Migrate) || _workloads.Contains(CallFunction) ? "stock" : Pick("account", "stock");
        _levels = _random.Next(10) switch
        {
            < 6 => [Step.ReadCommitted],
            < 9 => [Step.ReadCommitted, Step.RepeatableRead],
            _ => [Step.ReadCommitted, Step.Serializable, Step.Serializable],
        };
    }

    /// <param name="seed">Decides everything.</param>
    /// <param name="workloads">The names of the workloads to choose from, or none for all. Plain writes are always among them.</param>
    public static List<Step> Generate(int seed, string[] workloads) => new ScheduleGenerator(seed, workloads).Interleave();

    private List<Step> Interleave()
    {
        List<Queue<Step>> sessions = [.. Enumerable.Range(0, Pick(2, 2, 2, 3, 3, SessionsMax)).Select(MakeSession)];
        List<Step> schedule = [];
        while (sessions.Count > 0)
        {
            Queue<Step> session = sessions[_random.Next(sessions.Count)];
            do
            {
                schedule.Add(session.Dequeue());
            }
            while (schedule[^1].Kind == StepKind.Begin);
            if (session.Count == 0)
                sessions.Remove(session);
        }

        return schedule;
    }

    private Queue<Step> MakeSession(int session)
    {
        (_session, _steps) = (session, []);

        // Autocommit statements have paths of their own, which matter most where they have to wait for a guard.
        bool prefersAutocommit = session > 0 && _workloads.Contains(WriteUnderGuard);
        while (_steps.Count < 5)
        {
            if (OneIn(3) != prefersAutocommit)
                AddStatements(1);
            else
                InTransaction(() => AddStatements(_random.Next(1, 5)));
        }

        return new Queue<Step>(_steps);
    }

    private void AddStatements(int count)
    {
        for (int i = 0; i < count; i++)
            Pick(_workloads)();
    }

    private void InTransaction(Action body)
    {
        if (_isInTransaction)
        {
            body();
            return;
        }

        string level = Pick(_levels);
        _steps.Add(new Step(_session, level == Step.ReadCommitted ? "begin" : $"begin isolation level {level}", StepKind.Begin)
        {
            Level = level,
        });
        _isInTransaction = true;
        body();
        _isInTransaction = false;
        Add(OneIn(5) ? "rollback" : "commit", StepKind.End);
    }

    private void Write()
    {
        string table = Table();
        switch (_random.Next(12))
        {
            case < 4: Add($"update {table} set n = n + {Amount()} where {OneRow()}{Pick("", " returning n", " and n <= 100")}"); break;
            case 4: Add($"update {table} set grp = 1 - grp, n = n * 2 where {OneRow()}"); break;
            case < 7: Add($"update {table} set n = n + {Amount()} where {SomeRows()} returning id, n", StepKind.Unordered); break;
            case < 9: Add($"insert into {table} (id, code, grp, n) values {NewRow()}"); break;
            case 9: Add($"delete from {table} where {SomeRows()}", StepKind.Unordered); break;
            default: Add($"delete from {table} where {OneRow()} returning n", KindOfKeyChange(table)); break;
        }
    }

    private void Read()
    {
        string table = Table();
        string sql = Pick($"select * from {table}", $"select id, n from {table} where {OneRow()}",
            $"select count(*), sum(n) from {table} where {SomeRows()}");
        _steps.Add(new Step(_session, sql, StepKind.PlainSelect) { Table = table });
    }

    private void LockRows()
    {
        string table = Table();
        switch (_random.Next(8))
        {
            case < 4: Add($"select id, n from {table} where {OneRow()} {Locking()}"); break;
            case < 6: Add($"select id, n from {table} where {SomeRows()} order by id{Pick("", " limit 1", " limit 2")} {Locking()}"); break;
            case 6:
                Add($"update {table} set grp = 0 where id = "
                    + $"(select id from {table} where grp = 1 order by id limit 1 for update skip locked) returning id");
                break;
            default:
                string cursor = Name("c");
                InTransaction(() =>
                {
                    Add($"declare {cursor} cursor for select id, n from {table} order by id {Locking()}");
                    Add($"fetch 1 from {cursor}");
                    Add($"fetch 1 from {cursor}; close {cursor}");
                });
                break;
        }
    }

    private void Join()
    {
        string other = Table(), table = other == "stock" ? "account" : "stock";
        if (OneIn(2))
            (table, other) = (other, table);
        switch (_random.Next(7))
        {
            case 0: Add($"update {table} t set n = t.n + o.n from {other} o where t.id = {Id()} and o.id = t.id returning t.n"); break;
            case 1:
                Add($"update {table} t set n = t.n + o.id from {other} o where o.id = t.id and o.grp = t.grp", StepKind.Unordered);
                break;
            case 2:
                Add($"delete from {table} t using {other} o where t.id = {Id()} and o.id = t.id and t.n <= o.n", KindOfKeyChange(table));
                break;
            case 3:
                Add($"select t.n, o.n from {table} t join {other} o using (id) where id = {Id()} "
                    + $"for {Pick(s_rowModes)}{Pick("", " of t")}");
                break;
            case 4: Add($"insert into archive select id, n from {other} where id = {Id()} and n <= 100 {Locking()}"); break;
            default:
                Add($"update {table} set n = n + {Amount()} where id = {Id()} "
                    + $"and exists (select from {other} where id = {Id()} for {Pick(s_rowModes)})");
                break;
        }
    }

    /// <summary>A row of one table guards changes of another. The first session locks it beforehand, the others midway.</summary>
    private void WriteUnderGuard()
    {
        string guard = $"from {(_hotTable == "stock" ? "account" : "stock")} where id = 1 for";
        string update = $"update {_hotTable} set n = n + {Amount()} where id = 1", insert = $"insert into {_hotTable} (id, code, grp, n)";
        if (_session > 0)
        {
            guard = $"{guard} {Pick(["share", .. s_rowModes])}";
            Add(OneIn(3) ? $"{insert} select 5, {NewId() * 10}, 1, {Amount()} {guard} on conflict do nothing"
                : $"{update} and exists (select {guard})");
            return;
        }

        InTransaction(() =>
        {
            Add($"select n {guard} {Pick(["update", "update", .. s_rowModes])}");
            Add(OneIn(3) ? $"{insert} values {NewRow()}" : update);
        });
    }

    private void ChangeKey()
    {
        string table = Table();
        if (OneIn(2))
            Add($"update {table} set id = {NewId()} where {OneRow()} returning n", KindOfKeyChange(table));
        else
            Add($"update {table} set code = {NewId() * 10} where {OneRow()} returning n");
    }

    private void Upsert() => Add($"insert into {Table()} as t (id, code, grp, n) values {NewRow()} on conflict " + Pick(
        "do nothing",
        "(id) do nothing",
        "(id) do update set n = t.n + excluded.n",
        "(code) do update set n = t.n + excluded.n",
        "(id) do update set n = t.n + excluded.n where t.n <= 100",
        "(id) do update set code = excluded.code") + " returning id, n");

    private void Merge()
    {
        string table = Table();
        string first = Pick("", "when matched and t.n > 100 then delete ", "when matched and t.n > 100 then do nothing ");
        Add($"merge into {table} t using (values ({NewId()}, {Amount()})) s (id, n) on t.id = s.id {first}"
            + "when matched then update set n = t.n + s.n when not matched then insert (id, code, grp, n) values (s.id, s.id * 10, 1, s.n)",
            first.Contains("delete", StringComparison.Ordinal) ? KindOfKeyChange(table) : StepKind.Ordered);
    }

    private void UseForeignKey()
    {
        switch (_random.Next(10))
        {
            case < 3: Add($"insert into item (id, account, n) values ({_random.Next(4, 9)}, {NewId()}, 0)"); break;
            case 3: Add($"update item set {Pick($"account = {Id()}", $"n = n + {Amount()}")} where id = {Id()}"); break;
            case 4: Add($"delete from {Pick("item", "note")} where id = {Id()}"); break;
            case 5: Add($"insert into note (id, account) values ({_random.Next(2, 6)}, {Id()})"); break;
            case 6: Add($"insert into note (id, code) values ({_random.Next(2, 6)}, {NewId() * 10})"); break;
            case 7: Add($"delete from account where id = {Id()}", StepKind.Unordered); break;
            case 8: Add($"update account set id = {NewId()} where id = {Id()}", StepKind.Unordered); break;
            default: Add($"select id from account where id = {Id()} for {Pick(s_rowModes)}"); break;
        }
    }

    private void UseSavepoint() => InTransaction(() =>
    {
        string name = Name("p");
        Add($"savepoint {name}", StepKind.Savepoint);
        for (int left = _random.Next(1, 3); left > 0; left--)
            Pick([Fail, .. _workloads.Where(workload => workload != UseSavepoint)])();
        if (OneIn(4))
            Add($"release {name}", StepKind.Savepoint);
        else
            Add($"rollback to {name}", StepKind.RollbackToSavepoint);
    });

    private void Fail() => Add(Pick(
        "select 1 / 0", $"update {Table()} set n = n - 1000 where id = {Id()}", $"insert into {Table()} (id, code) values (9, 40)"));

    private void ChangeSchema()
    {
        string table = Table();
        Add(Pick(
            $"alter table {table} add column {Name("extra")} int{Pick("", " default 7")}",
            $"alter table {table} alter n type bigint",
            $"alter table {table} alter grp set default 1",
            $"alter table {table} add constraint {Name("small")} check (n <= 100)",
            $"create index {Name("by_n")} on {table} (n)",
            $"create unique index {Name("by_grp")} on {table} (grp, id)",
            $"drop index if exists {table}_grp",
            $"alter table archive add constraint {Name("known")} foreign key (id) references account",
            table == "stock" ? "truncate stock" : "truncate item"), StepKind.SchemaChange);
    }

    /// <summary>Mostly the first session migrates, and the others write.</summary>
    private void Migrate()
    {
        if (_session == 0 || OneIn(6))
            InTransaction(AddMigration);
        else
            Write();
    }

    private void AddMigration()
    {
        switch (_random.Next(3))
        {
            case 0:
                Add("alter table stock add column cents bigint", StepKind.SchemaChange);
                Add("update stock set cents = n * 100", StepKind.Unordered);
                Add("alter table stock drop column n; alter table stock rename cents to n", StepKind.SchemaChange);
                break;
            case 1:
                string copy = Name("stock");
                Add("lock table stock", StepKind.LockTable);
                Add($"create table {copy} (id int primary key, code int unique, grp int, n bigint); "
                    + $"insert into {copy} select id, code, grp, n from stock", StepKind.SchemaChange);
                Add($"drop table stock; alter table {copy} rename to stock", StepKind.SchemaChange);
                break;
            default:
                Add("lock table stock in exclusive mode", StepKind.LockTable);
                Add("insert into archive select id, n from stock", StepKind.Unordered);
                Add("delete from stock", StepKind.Unordered);
                break;
        }
    }

    private void LockTable() =>
        InTransaction(() => Add($"lock table {Table()} in {Pick(s_tableModes)} mode{(OneIn(4) ? " nowait" : "")}", StepKind.LockTable));

    private void LockAdvisory() => Add("select " + Pick(
        "pg_advisory_lock", "pg_advisory_xact_lock", "pg_advisory_xact_lock", "pg_try_advisory_lock", "pg_try_advisory_xact_lock",
        "pg_advisory_unlock") + $"{Pick("", "", "_shared")}({Pick(1, 1, 2)})");

    private void CallFunction() => Add(Pick(
        "select next_invoice()",
        $"select add_stock({Id()}, {Amount()})",
        $"update account set n = n + next_invoice() where id = {Id()} returning n",
        $"insert into archive values (next_invoice(), add_stock({Id()}, {Amount()})) returning n"));

    /// <summary>A delete or a key change in <c>account</c> cascades to the rows that refer to it.</summary>
    private static StepKind KindOfKeyChange(string table) => table == "account" ? StepKind.Unordered : StepKind.Ordered;

    private void Add(string sql, StepKind kind = StepKind.Ordered) => _steps.Add(new Step(_session, sql, kind));

    private string Table() => OneIn(5) ? Pick("account", "stock") : _hotTable;

    private int Id() => Pick(1, 1, 1, 2, 2, 3);

    private int NewId() => Pick(1, 2, 5, 5, 6);

    private int Amount() => _random.Next(1, 50);

    private string OneRow() => OneIn(4) ? $"code = {Id() * 10}" : $"id = {Id()}";

    private string SomeRows() => Pick("grp = 1", "grp = 0", "id <= 2", "n <= 100");

    private string NewRow()
    {
        int id = NewId();
        return $"({id}, {(OneIn(4) ? NewId() : id) * 10}, {id % 2}, {Amount()})";
    }

    private string Locking() => $"for {Pick(s_rowModes)}{Pick("", "", "", " nowait", " skip locked")}";

    private string Name(string prefix) => $"{prefix}_{++_names}";

    private bool OneIn(int count) => _random.Next(count) == 0;

    private T Pick<T>(params T[] choices) => choices[_random.Next(choices.Length)];
}
