namespace ShardForge.Tests.Follow;

/// <summary>A move that succeeds has left nothing out, unless the user has accepted the difference.</summary>
public sealed class OmissionTests() : FollowTest("18", Servers.Node)
{
    private const string Posts = "create table posts (id int primary key, body text, words tsvector)";
    private const string Stems = "\"added\" is 'add', but 'ad' at the target";

    [Test]
    public async Task Unlogged_tables_are_copied_at_the_finish_in_both_directions()
    {
        await Source.RunAsync("""
            create table orders (id int primary key); create unlogged table carts (id serial primary key, what text);
            create unlogged table lines (cart int references carts); create materialized view open as select count(*) from carts;
            insert into carts (what) values ('tea'); insert into lines values (1), (1)
            """);
        await Follow().CatchUpAsync(Token);
        await Follow().FinishAsync(
            new() { Reverse = true, StopWriters = _ => Source.RunAsync("insert into carts (what) values ('milk')") }, Token);
        await Source.AssertSameRowsAsync(Target);
        Assert.That(await Target.RunAsync("select * from open"), Is.EqualTo("2"));

        await Target.RunAsync("delete from lines; insert into carts (what) values ('rice')");
        await Follow(isReverse: true).FinishAsync(cancellationToken: Token);
        await Source.AssertSameRowsAsync(Target);
        Assert.That((await Follow().CompareAsync(Token)).Select(static table => table.Table), Does.Contain("public.carts"));
    }

    [TestCase("create table u (id int primary key)", "", "create unlogged table carts (id int)", "lacks the table public.carts")]
    [TestCase("create unlogged table carts (id int)", "insert into carts values (1)", "", "carts has rows of its own")]
    public async Task An_unlogged_table_is_checked_like_any_other(string both, string target, string source, string problem)
    {
        await OnBothAsync(both);
        await Target.RunAsync($"select; {target}");
        await Source.RunAsync($"select; {source}");
        Assert.That(await ProblemsOfAsync(() => Follow(accept: true).CatchUpAsync(Token)), Does.Contain(problem));
    }

    [TestCase(Posts + "; create trigger words before insert on posts for each row "
        + "execute function tsvector_update_trigger(words, 'pg_catalog.english', body); insert into posts values (1, 'We added it')",
        Stems)]
    [TestCase(Posts + "; insert into posts values (1, 'We have added a page', to_tsvector('We have added a page'))", Stems)]
    [TestCase("create table t (body text primary key); insert into t values ('We added pages'); create domain found as tsvector; "
        + "create table search (words found primary key); insert into search select to_tsvector(body) from t", Stems)]
    [TestCase(Posts + "; insert into posts select 1, t, to_tsvector('lithuanian', t) from format('gražiausiuose miestuose gyvename') t",
        "lithuanian fails at the target")]
    [TestCase("create table t (id int primary key); create function f() returns trigger language plpgsql as 'begin return null; end'; "
        + "create trigger noted after insert on t execute function f(); alter table t enable always trigger noted", "trigger noted")]
    [TestCase("create table t (id int primary key); create rule noted as on update to t do also notify t; "
        + "alter table t enable replica rule noted", "rule noted")]
    public async Task A_difference_must_be_accepted_once(string source, string problem)
    {
        await Source.RunAsync(source);
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)), Does.Contain(problem).And.Contain("--accept-differences"));
        await CatchUpAsync(Follow(accept: true));
        await Follow().FinishAsync(cancellationToken: Token);
    }

    [Test]
    public async Task Vectors_that_the_target_computes_alike_or_itself_are_no_difference()
    {
        await Source.RunAsync($"""
            {Posts}; insert into posts select 1, t, to_tsvector('simple', t) from format('We have added a page, and add more') t;
            create table notes (body text primary key, words tsvector generated always as (to_tsvector('english', body)) stored);
            insert into notes values ('We have added a page')
            """);
        Assert.That((await Follow().CheckAsync(Token)).Problems, Is.Empty);
    }

    [TestCase("insert into posts values (1, 'We added it', to_tsvector('We added it'))", Stems)]
    [TestCase("select lo_create(0)", "large objects")]
    public async Task A_difference_that_appears_later_stops_the_finish(string change, string problem)
    {
        await Source.RunAsync(Posts);
        await CatchUpAsync();
        await Source.RunAsync(change);
        Assert.That(await ProblemsOfAsync(() => Follow().FinishAsync(cancellationToken: Token)), Does.Contain(problem));
        await Follow(accept: true).FinishAsync(cancellationToken: Token);
    }

    [Test]
    public async Task Another_collation_is_a_difference()
    {
        string name = $"{Source.Name}_icu";
        await Source.RunAsync($"create database {name} template template0 locale_provider icu icu_locale 'de'");
        Source = Source with { Name = name };
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)), Does.Contain("de-x-icu at the source, and by C at"));
    }

    [Test]
    public async Task What_the_migrations_of_the_target_lack_is_a_difference()
    {
        await OnBothAsync("create table t (id int primary key, mail text)");
        await Source.RunAsync(
            "alter table t enable row level security; create policy own on t using (false); create unique index on t (mail)");
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)),
            Does.Contain("lacks the policy own").And.Contain("lacks the index").And.Contain("relrowsecurity"));
    }

    [Test]
    public async Task The_finish_repairs_a_table_whose_values_ShardForge_has_converted([Values] bool isDuringFinish)
    {
        const string Convert = "alter table t alter n type int using n * 10";
        (Source, Target) = (Target, Source);
        await Source.RunAsync("create table t (id int primary key, n int); insert into t values (1, 1)");
        await CatchUpAsync();
        await Source.RunAsync(isDuringFinish ? "select" : Convert);
        await Follow().FinishAsync(new() { StopWriters = _ => Source.RunAsync(isDuringFinish ? Convert : "select") }, Token);
        Assert.That(await Target.RunAsync("select n from t"), Is.EqualTo("10"));
    }
}
