using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>A database for each tenant. A transaction inserts a row with a foreign key, updates its parent and reads by an index.</summary>
internal sealed class Tenants : IWorkload
{
    private const int Count = 16, Accounts = 1_000;

    private readonly ClientWorkload _clients = new("tenants", "tenants", Load, Pay) { DatabaseOf = NameOf };

    public string Name => _clients.Name;

    public string Schema => _clients.Schema;

    public Task LoadAsync(SqlServers servers)
    {
        using Client owner = new(servers, number: 0);
        for (int tenant = 0; tenant < Count; tenant++)
            owner.Script($"create database {NameOf(tenant)}");
        ForEach(servers, Load);
        return Task.CompletedTask;
    }

    public Task<Throughput> RunAsync(SqlServers servers, int clients, int seconds) => _clients.RunAsync(servers, clients, seconds);

    public void Check(SqlServers servers) => ForEach(servers, static client =>
        client.Require("that each payment is booked", "select sum(balance) - (select count(*) from payment) from account"));

    private static string NameOf(int client) => $"tenant{client % Count}";

    private static void ForEach(SqlServers servers, Action<Client> work)
    {
        for (int tenant = 0; tenant < Count; tenant++)
        {
            using Client client = new(servers, number: 0, NameOf(tenant));
            work(client);
        }
    }

    private static void Load(Client client) => client.Script($"""
        create table account (id int primary key, balance int not null);
        create table payment (id bigint generated always as identity primary key, account_id int not null references account);
        create index on payment (account_id, id);
        insert into account select i, 0 from generate_series(1, {Accounts}) i
        """);

    private static void Pay(Client client)
    {
        int account = client.Between(1, Accounts);
        using System.Data.Common.DbTransaction transaction = client.Begin();
        client.Change("insert into payment (account_id) values ($1)", account);
        client.Change("update account set balance = balance + 1 where id = $1", account);
        client.Query("select id from payment where account_id = $1 order by id desc limit 5", account);
        transaction.Commit();
    }
}
