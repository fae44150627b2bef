using System.Text.RegularExpressions;
using Microsoft.Extensions.Time.Testing;
using Npgsql;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Clients that disconnect, send corrupt bytes, stay silent or lack the password must cost little and not affect others.</summary>
public sealed class BrokenClientTests
{
    private static readonly string s_batch = Message("P", "s\0insert into t values ($1)\0\0\0")
        + Message("B", $"\0s\0\0\u0001\0\u0001\0\u0001{Number(4)}{Number(7)}\0\0") + Message("D", "P\0") + Message("E", "\0" + Number(0))
        + Message("C", "Ss\0") + Query("copy t from stdin") + Message("d", "8\n") + Message("c", "");

    [Test]
    public async Task A_batch_truncated_at_any_byte_writes_nothing()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int primary key)");
        for (int length = 0; length < s_batch.Length; length++)
            await SendAndLeaveAsync(node, s_batch[..length]);
        Assert.That(await node.ExecuteAsync("delete from t"), Is.Zero);
        await SendAndLeaveAsync(node, s_batch);
        Assert.That(await node.ExecuteAsync("delete from t"), Is.EqualTo(2));
    }

    [Category("Slow")]
    [Test]
    public async Task No_corrupt_byte_in_a_batch_causes_an_internal_error()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int)");
        for (int at = 0; at < s_batch.Length; at++)
        {
            foreach (int bits in (int[])[0x02, 0xFF])
            {
                string damaged = s_batch[..at] + (char)(s_batch[at] ^ bits) + s_batch[(at + 1)..];
                Assert.That(await SendAndLeaveAsync(node, damaged), Does.Not.Contain("XX000"), $"byte {at}, bits {bits}");
            }
        }
    }

    [Category("Slow")]
    [Test]
    [NonParallelizable]
    public async Task A_thousand_idle_clients_and_as_many_half_open_ones_take_less_than_100_MB()
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with { ConnectionsMax = 1_001 });
        await node.ExecuteAsync("select 1");
        List<RawClient> clients = [];
        long before = GC.GetTotalMemory(forceFullCollection: true);
        try
        {
            for (int i = 0; i < 1_050; i++)
                clients.Add(await ConnectAsync(node.Cluster));
            for (int i = 0; i < 1_000; i++)
            {
                // Every other one announces a statement of 128 MiB that never comes.
                clients.Add(await LogInAsync(node.Cluster));
                await clients[^1].SendAsync(Query("select 1") + (i % 2 == 0 ? "" : $"Q{Number(128 << 20)}s"));
                await clients[^1].ReadAsync();
            }

            Assert.That(GC.GetTotalMemory(forceFullCollection: true) - before, Is.LessThan(100_000_000));
            Assert.That(await clients[0].ReadAsync(), Does.Contain("57P01"), "the oldest half-open connection has made room");
            await using NpgsqlConnection working = await node.Clients.OpenConnectionAsync();
            Assert.That(await working.AskAsync("select count(*) from pg_stat_activity"), Is.EqualTo(1_001));
        }
        finally
        {
            clients.ForEach(static client => client.Dispose());
        }
    }

    [Test]
    public async Task Failed_logins_are_delayed_and_do_not_reveal_roles_or_databases()
    {
        FakeTimeProvider clock = new(DateTimeOffset.UtcNow);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            TimeProvider = clock,
            Postgres = new() { EndPoint = new(System.Net.IPAddress.Loopback, 0), AdministratorPassword = WireNode.Password },
        });
        foreach ((string user, string database) in new[] { ("shardforge", "postgres"), ("shardforge", "missing"), ("nobody", "postgres") })
        {
            using RawClient client = await ConnectAsync(node);
            await client.SendAsync(Startup(user, database) + Message("p", $"SCRAM-SHA-256\0{Number(9)}n,,n=,r=x"));
            Assert.That(await client.ReadAsync('R'), Is.EqualTo($"R{Number(10)}SCRAM-SHA-256\0\0"));
            string nonce = Regex.Match(await client.ReadAsync('R'), "r=[^,]+").Value;
            await client.SendAsync(Message("p", $"c=biws,{nonce},p={Convert.ToBase64String(new byte[32])}"));
            Task<string> answer = client.ReadAsync();
            await (await node.ConnectAsync($"Password={WireNode.Password}")).DisposeAsync();
            Assert.That(answer.IsCompleted, Is.False, "the clock has not moved");
            while (await Task.WhenAny(answer, Task.Delay(50)) != answer)
                clock.Advance(TimeSpan.FromSeconds(0.25));
            Assert.That(await answer,
                Is.EqualTo($"ESFATAL\0VFATAL\0C28P01\0Mpassword authentication failed for user \"{user}\"\0\0<closed>"));
        }
    }

    private static async Task<string> SendAndLeaveAsync(WireNode node, string bytes)
    {
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(bytes);
        client.EndSending();
        return await client.ReadAsync(last: '\0');
    }
}
