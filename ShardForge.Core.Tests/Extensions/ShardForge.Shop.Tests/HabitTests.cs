using Npgsql;

namespace ShardForge.Tests.Shop;

/// <summary>What the developer of a service tries on <c>ConnectionString</c> because it works with PostgreSQL.</summary>
public sealed class HabitTests
{
    [Test]
    public async Task Vectors_are_stored_and_searched()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString);
        await source.CreateCommand("create extension vector; create table items (embedding vector(3))").ExecuteNonQueryAsync();
        await source.CreateCommand("insert into items values ('[1,0,0]'), ('[0,1,0.5]')").ExecuteNonQueryAsync();

        await using NpgsqlCommand nearest = source.CreateCommand(
            "select embedding::real[] from items order by embedding <-> $1::vector limit 1");
        nearest.Parameters.AddWithValue((float[])[0, 1, 1]);
        Assert.That(await nearest.ExecuteScalarAsync(), Is.EqualTo([0f, 1f, 0.5f]));
    }

    [Test]
    public async Task A_trigger_fills_an_outbox_and_wakes_its_reader()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString);
        await using NpgsqlConnection listener = await source.OpenConnectionAsync();
        await using NpgsqlCommand setUp = new("""
            create table orders (id int);
            create table outbox (position bigserial, writer xid8 default pg_current_xact_id(), body jsonb, primary key (writer, position));
            create function publish() returns trigger language plpgsql as $$
                begin insert into outbox (body) values (to_jsonb(new)); notify outbox; return null; end $$;
            create trigger publish after insert on orders for each row execute function publish();
            listen outbox
            """, listener);
        await setUp.ExecuteNonQueryAsync();

        await source.CreateCommand("insert into orders values (7)").ExecuteNonQueryAsync();
        Assert.That(await listener.WaitAsync(TimeSpan.FromMinutes(1)));
        Assert.That(await source.CreateCommand("select body ->> 'id' from outbox where writer < pg_snapshot_xmin(pg_current_snapshot())")
            .ExecuteScalarAsync(), Is.EqualTo("7"));
    }
}
