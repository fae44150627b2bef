using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Validations, index builds and bulk loads on a node that holds none of their rows.</summary>
[Category("Slow")]
public sealed class RemoteCopyTests : ClientNodeFixture
{
    private const string Fresh = "create table fresh (id int primary key, body text)";
    private const string Sums = "select count(*), min(id), max(id) from fresh";

    [SetUp]
    public Task CreateAsync()
    {
        (Client.Changes().SmallTableRowsMax, Client.Changes().OnPhase) = (2, static _ => Task.CompletedTask);
        return Server.RunAsync("""
            drop table if exists t, p, fresh;
            create table p (id int primary key); insert into p select generate_series(1, 9);
            create table t (id int primary key, a int, b int); create index on t (a);
            insert into t select i, i, i from generate_series(3, 6) i
            """);
    }

    [TestCase("a", "delete from p where id = 1", "")]
    [TestCase("a", "delete from p where id = 6", "23503")]
    [TestCase("b", "delete from p where id = 6", "23503")]
    [TestCase("id", "delete from p where id = 6", "23503")]
    [TestCase("a", "insert into t values (1, 10, 10)", "23503")]
    public async Task R48_A_new_foreign_key_checks_the_last_write_before_its_lock(string child, string write, string answer)
    {
        WriteBeforeLock(write);
        Assert.That(await TryAsync($"alter table t add foreign key ({child}) references p"), Is.EqualTo(answer));
    }

    [Test]
    public async Task R48_A_new_index_follows_values_that_the_last_write_exchanges()
    {
        WriteBeforeLock("update t set b = 9 - b; delete from t where id = 4; insert into t values (1, 1, 5)");
        await Client.RunAsync("create unique index on t (b)");
        await Server.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task A_load_that_is_rolled_back_just_before_the_commit_leaves_no_row()
    {
        await Client.RunAsync($"begin; {Fresh}; {Load(1, 400)}; savepoint s; {Load(401, 800)}; rollback to s; commit");
        Assert.That(await Server.RunAsync(Sums), Is.EqualTo("400|1|400"));
    }

    [Test]
    public async Task A_routine_loads_again_the_keys_of_a_load_that_it_has_rolled_back() =>
        Assert.That(await TryAsync($"""
            {Fresh};
            do $$ begin
                begin {Load(1, 800)}; raise 'undo'; exception when raise_exception then null; end;
                for i in 401..800 loop insert into fresh values (i, repeat('x', 1000)); end loop;
                assert (select count(*) from fresh) = 400;
            end $$;
            {Sums}
            """), Is.EqualTo("400|401|800"));

    [TestCase(401, "800|1|800")]
    [TestCase(400, "23505")]
    public async Task Single_inserts_of_a_routine_are_loaded_behind_the_rows_before_them(int first, string answer) =>
        Assert.That(await TryAsync($"""
            {Fresh}; {Load(1, 400)};
            do $$ begin
                for i in {first}..800 loop insert into fresh values (i, repeat('x', 1000)); end loop;
                assert (select count(*) from fresh) = 800;
            end $$;
            {Sums}
            """), Is.EqualTo(answer));

    private static string Load(int first, int last) =>
        $"insert into fresh select k, repeat('x', 1000) from generate_series({first}, {last}) k";

    private void WriteBeforeLock(string write)
    {
        Dictionary<RebuildPhase, string> writes = new() { [RebuildPhase.WaitingForWriters] = write };
        Client.Changes().OnPhase = phase => writes.Remove(phase, out string? text) ? Server.RunAsync(text) : Task.CompletedTask;
    }
}
