using System.Text.RegularExpressions;
using ShardForge.Tests.Sql.Wire;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Mutated conversations get answers or a closed connection: never XX000, a crash or a hang.</summary>
/// <remarks>See <see cref="FuzzRun"/> for other seeds and longer runs.</remarks>
[Category("Seeded")]
public sealed partial class WireFuzzTests
{
    private static readonly int[] s_numbers = [0, 1, -1, -2, 2, 7, 0x4000, 0xFFFF, 0x10000, 1_000_000, int.MaxValue, int.MinValue];

    /// <summary>Type OIDs, each with a valid value in binary format.</summary>
    private static readonly (int Oid, string Bytes)[] s_values =
    [
        (16, "\u0001"), (17, "ab"), (18, "a"), (19, "ab"), (20, Numbers(0, 1)), (21, "\0\u0001"), (23, Numbers(1)), (25, "ab"),
        (26, Numbers(1)), (114, "[1]"), (700, Numbers(0)), (701, Numbers(0, 0)), (869, "\u0002\u0020\0\u0004abcd"), (1042, "a"),
        (1082, Numbers(1)), (1083, Numbers(0, 1)), (1114, Numbers(0, 1)), (1184, Numbers(0, 1)), (1186, Numbers(0, 1, 1, 1)),
        (1266, Numbers(0, 1, 0)), (1562, Numbers(9) + "\u00FF\u0080"), (1700, Numbers(0x2_0000, 2, 0x1_1388)), (2205, Numbers(1259)),
        (2249, Numbers(1, 23, 4, 1)), (2950, Numbers(1, 2, 3, 4)), (3802, "\u0001{\"a\": 1}"), (4072, "\u0001$.a"),
        (3904, "\u0002" + Numbers(4, 1, 4, 5)), (3912, "\u0006" + Numbers(4, 1, 4, 5)), (1007, Numbers(1, 0, 23, 2, 1, 4, 1, -1)),
        (1009, Numbers(2, 0, 25, 1, 1, 1, 1, 1) + "a"), (22, Numbers(1, 0, 21, 1, 0, 2) + "\0\u0001"), (2278, ""), (705, "a"),
    ];

    private static readonly (string Type, string Body)[][] s_conversations =
    [
        [
            ("P", "s\0select * from t where id > $1\0\0\0"), ("D", "Ss\0"), ("B", $"p\0s\0\0\0\0\u0001{Number(1)}0\0\u0001\0\u0001"),
            ("D", "Pp\0"), ("E", "p\0" + Number(1)), ("H", ""), ("E", "p\0" + Number(0)), ("C", "Pp\0"), ("C", "Ss\0"), ("S", ""),
        ],
        [
            ("Q", "begin; declare p cursor for select * from t; savepoint a\0"), ("D", "Pp\0"), ("P", "\0fetch 1 p\0\0\0"),
            ("B", "\0\0\0\0\0\0\0\0"), ("E", "\0" + Number(1)), ("S", ""), ("Q", "rollback to a\0"), ("Q", "rollback\0"),
        ],
        [("Q", "copy t from stdin\0"), ("d", "8\ta\\tb\n9\t\\N"), ("d", "\n\\.\n"), ("c", ""), ("Q", "copy t to stdout\0")],
        [("Q", "copy t from stdin (format csv, header)\0"), ("d", "id,v\r\n8,\"a\"\"\n\"\r\n"), ("f", "no\0"), ("F", Numbers(1, 0, 0))],
        [
            ("P", "\0copy t from stdin binary\0\0\0"), ("B", "\0\0\0\0\0\0\0\0"), ("E", "\0" + Number(0)),
            ("d", $"PGCOPY\n\u00FF\r\n\0{Numbers(0, 0)}\0\u0002{Numbers(4, 8, 1)}a\u00FF\u00FF"), ("c", ""), ("S", ""),
        ],
    ];

    [Category("Slow")]
    [Test]
    public async Task Mutated_protocol_messages_cause_no_internal_error()
    {
        FuzzRun run = new(statements: 600);
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int, v text); insert into t values (1, 'a'), (2, null)");
        for (int i = 0; i < run.Count; i++)
        {
            string startup = Startup("shardforge", "postgres");
            string bytes = run.Random.Next(10) switch
            {
                0 => Message("", Mutate(startup[4..^1] + "options\0-c work_mem=1MB\0DateStyle\0ISO\0\0", run)) + Query("select 1"),
                < 5 => startup + string.Concat(Enumerable.Range(0, 10).Select(_ => BindMutatedValue(run))),
                _ => startup + MutateConversation(run),
            };
            using RawClient client = await ConnectAsync(node.Cluster);
            await client.SendAsync(bytes);
            client.EndSending();
            string sent = Convert.ToHexString(System.Text.Encoding.Latin1.GetBytes(bytes));
            foreach (Match error in InternalError().Matches(await client.ReadAsync(last: '\0')))
                run.Note(error.Value, $"{error.Value.Replace('\0', ' ')} after {sent}");
        }

        run.AssertNoFaults();
        Assert.That(await node.ExecuteAsync("delete from t"), Is.AtLeast(2));
    }

    private static string Numbers(params int[] numbers) => string.Concat(numbers.Select(Number));

    /// <summary>A parameter in binary format, which comes back in binary format and as text.</summary>
    private static string BindMutatedValue(FuzzRun run)
    {
        (int oid, string value) = run.Pick(s_values);
        value = Mutate(value, run);
        return Message("P", $"\0select $1, $1::text\0\0\u0001{Number(oid)}")
            + Message("B", $"\0\0\0\u0001\0\u0001\0\u0001{Number(value.Length)}{value}\0\u0001\0\u0001")
            + Message("E", "\0" + Number(0)) + Message("S", "");
    }

    private static string MutateConversation(FuzzRun run)
    {
        List<(string Type, string Body)> messages = [.. run.Pick(s_conversations)];
        do
        {
            int at = run.Random.Next(messages.Count);
            (string type, string body) = messages[at];
            (string Type, string Body) foreign = run.Pick(run.Pick(s_conversations));
            (string, string)[] replacement = run.Random.Next(6) switch
            {
                0 when messages.Count > 1 => [],
                1 => [foreign, (type, body)],
                2 => [(foreign.Type, body)],
                _ => [(type, Mutate(body, run))],
            };
            messages = [.. messages[..at], .. replacement, .. messages[(at + 1)..]];
        }
        while (run.Random.Next(2) == 0);
        string bytes = string.Concat(messages.Select(static message => Message(message.Type, message.Body)));
        return run.Random.Next(8) == 0 ? Mutate(bytes, run) : bytes;
    }

    /// <summary>Puts a byte or a number at the edge of its range somewhere, or cuts or lengthens the bytes.</summary>
    private static string Mutate(string bytes, FuzzRun run)
    {
        int at = run.Random.Next(bytes.Length + 1);
        string number = Number(run.Pick(s_numbers));
        return run.Random.Next(8) switch
        {
            0 => bytes[..at],
            1 => bytes.Insert(at, number),
            2 or 3 => Overwrite(at, $"{(char)run.Random.Next(256)}"),
            4 => Overwrite(at, number[..2]),
            _ => Overwrite(at - (at % 4), number),
        };

        string Overwrite(int start, string part) => bytes[..start] + part + bytes[Math.Min(start + part.Length, bytes.Length)..];
    }

    [GeneratedRegex("CXX000\0M[^\0]*")]
    private static partial Regex InternalError();
}
