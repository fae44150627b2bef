using System.Buffers.Binary;
using System.Net;
using System.Text;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A consumer of the slot s that confirms only what a test tells it to, and shows the messages of pgoutput as text.</summary>
internal sealed class SlotConsumer(RawClient client) : IDisposable
{
    private readonly Dictionary<ulong, string> _relations = [];
    private string _rest = "";

    public RawClient Client => client;

    /// <summary>The position after the last commit that was read.</summary>
    public ulong End { get; private set; }

    public List<string> Descriptions { get; } = [];

    /// <summary>Whether a change shows the description of its relation, with the OIDs of built-in types, instead of the name.</summary>
    public bool ShowsColumns { get; set; }

    public static Task<SlotConsumer> ConnectAsync(ShardForgeCluster node) => ConnectAsync(node.PostgresEndPoint!, "postgres");

    public static async Task<SlotConsumer> ConnectAsync(EndPoint server, string database)
    {
        RawClient client = await RawClient.ConnectAsync(server);
        await client.SendAsync(RawClient.Message("", $"\0\u0003\0\0user\0shardforge\0database\0{database}\0replication\0database\0\0"));
        Assert.That(await client.ReadAsync(), Does.EndWith("ZI"));
        return new SlotConsumer(client);
    }

    public async Task<string> AskAsync(string command)
    {
        await client.SendAsync(RawClient.Query(command));
        return await client.ReadAsync();
    }

    public async Task StartAsync(string publications = "p", bool messages = false)
    {
        await client.SendAsync(RawClient.Query("START_REPLICATION SLOT s LOGICAL 0/0 "
            + $"(proto_version '1', publication_names '{publications}'{(messages ? ", messages 'true'" : "")})"));
        Assert.That(await client.ReadAsync('W'), Does.StartWith("W"));
    }

    public ValueTask ConfirmAsync(ulong position)
    {
        string bytes = RawClient.Number((int)(position >> 32)) + RawClient.Number(unchecked((int)position));
        return client.SendAsync(RawClient.Message("d", $"r{bytes}{bytes}{bytes}{new string('\0', 9)}"));
    }

    public async Task EndAsync() => await client.SendAsync(RawClient.Message("c", ""));

    public async Task<string> ReadTransactionAsync()
    {
        List<string> changes = [];
        using CancellationTokenSource limit = new(Connections.Patience);
        while (true)
        {
            limit.Token.ThrowIfCancellationRequested();
            _rest = await client.ReadAsync('d');
            Assert.That(_rest, Does.StartWith("d"));
            if (Take(2) == "dk")
                continue;
            switch (Take(25)[^1])
            {
                case 'C':
                    End = NumberOf(Take(17)[9..]);
                    return string.Join("; ", changes);
                case 'Y':
                    Descriptions.Add($"type {_rest[4..^1].Replace('\0', '.')}");
                    break;
                case 'R':
                    ReadRelation();
                    break;
                case 'T':
                    (int count, ulong bits) = ((int)NumberOf(Take(4)), NumberOf(Take(1)));
                    string options = ((bits & 1) == 0 ? "" : " cascade") + ((bits & 2) == 0 ? "" : " restart");
                    changes.Add($"T {string.Join(',', Enumerable.Range(0, count).Select(_ => TakeRelation()).Order())}{options}");
                    break;
                case 'M':
                    changes.Add($"M {_rest[9.._rest.IndexOf('\0', 9)]}");
                    break;
                case ('I' or 'U' or 'D') and var kind:
                    changes.Add($"{kind} {TakeRelation()} {TakeRow()}{(_rest.Length > 0 ? $" -> {TakeRow()}" : "")}");
                    break;
            }
        }
    }

    public void Dispose() => client.Dispose();

    private static ulong NumberOf(string bytes) => BinaryPrimitives.ReadUInt64BigEndian(Encoding.Latin1.GetBytes(bytes.PadLeft(8, '\0')));

    private string Take(int count)
    {
        (string taken, _rest) = (_rest[..count], _rest[count..]);
        return taken;
    }

    private string TakeName() => Take(_rest.IndexOf('\0', StringComparison.Ordinal) + 1)[..^1];

    private string TakeRelation() => _relations[NumberOf(Take(4))];

    private string TakeRow() => string.Join('|', Enumerable.Range(0, (int)NumberOf(Take(3)[1..])).Select(_ => Take(1) switch
    {
        "n" => ShowsColumns ? "null" : "",
        "u" => "unchanged",
        _ => Take((int)NumberOf(Take(4))) is var text && text.Length > 20 ? $"({text.Length})" : text,
    }));

    private void ReadRelation()
    {
        (ulong oid, string schema, string name, string identity) = (NumberOf(Take(4)), TakeName(), TakeName(), Take(1));
        Descriptions.Add($"{schema}.{name} {identity} " + string.Join(' ', Enumerable.Range(0, (int)NumberOf(Take(2)))
            .Select(_ => $"{(Take(1) == "\0" ? "" : "*")}{TakeName()}{TakeType()}:{unchecked((int)NumberOf(Take(4)))}")));
        _relations[oid] = ShowsColumns ? $"({Descriptions[^1]})" : name;

        string TakeType() => NumberOf(Take(4)) is < 10_000 and var type && ShowsColumns ? $":{type}" : "";
    }
}
