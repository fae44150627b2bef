using System.Data.Common;
using System.Text.Json;
using Dapper;
using Npgsql;

namespace ShardForge.Tests.Clients;

/// <summary>Runs the same Dapper code on PostgreSQL, over the wire protocol, and in process.</summary>
public sealed class DapperTests
{
    private sealed record Item(int Id, string Name, decimal Price, Guid Code, DateTime Added);

    [Test]
    public async Task Wire_and_in_process_connections_match_PostgreSQL()
    {
        await using ServerPair servers = await ServerPair.StartAsync();
        string expected = await servers.AssertSameAsync(static server => WorkAsync(new NpgsqlConnection(server.ConnectionString)));
        Assert.That(await WorkAsync(servers.Node.Sql.CreateConnection()), Is.EqualTo(expected));
    }

    private static async Task<string> WorkAsync(DbConnection given)
    {
        await using DbConnection db = given;
        await db.OpenAsync();
        await db.ExecuteAsync("create table items (id int primary key, name text, price numeric(8, 2), code uuid, added timestamptz)");
        Item[] items = [.. Enumerable.Range(1, 5).Select(
            static i => new Item(i, $"item {i}", i * 1.25m, new Guid(i, 0, 0, new byte[8]), DateTime.UnixEpoch.AddDays(i)))];
        List<object?> answers = [await db.ExecuteAsync("insert into items values (@Id, @Name, @Price, @Code, @Added)", items)];
        await using (DbTransaction undone = await db.BeginTransactionAsync())
            answers.Add(await db.ExecuteAsync("delete from items where price > @limit", new { limit = 3m }, undone));
        Assert.That(await db.QueryAsync<Item>("select * from items order by id"), Is.EqualTo(items));
        await using (SqlMapper.GridReader both = await db.QueryMultipleAsync("select sum(price) from items; select max(name) from items"))
            answers.AddRange(await both.ReadSingleAsync<decimal>(), await both.ReadSingleAsync<string>());
        answers.Add(await db.QueryAsync<Item, Item, string>(
            "select * from items a join items b on b.id = 2 * a.id order by a.id", static (a, b) => a.Name + b.Name));
        await db.ExecuteAsync("drop table items");
        return JsonSerializer.Serialize(answers);
    }
}
