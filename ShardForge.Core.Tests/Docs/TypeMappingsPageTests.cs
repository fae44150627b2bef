using System.Data.Common;
using System.Numerics;
using ShardForge.Sql;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Docs;

/// <summary>The ADO.NET provider maps types as docs/reference/type-mappings.md says.</summary>
public sealed class TypeMappingsPageTests
{
    private static readonly ReferencePage s_page = new("type-mappings.md");

    /// <summary>A value of each .NET type, by the name that the page uses.</summary>
    private static readonly Dictionary<string, object> s_samples = new(StringComparer.Ordinal)
    {
        ["bool"] = true,
        ["byte"] = (byte)1,
        ["sbyte"] = (sbyte)1,
        ["short"] = (short)1,
        ["ushort"] = (ushort)1,
        ["int"] = 1,
        ["uint"] = 1U,
        ["long"] = 1L,
        ["ulong"] = 1UL,
        ["float"] = 1F,
        ["double"] = 1D,
        ["decimal"] = 1M,
        ["BigInteger"] = BigInteger.One,
        ["string"] = "",
        ["Guid"] = Guid.Empty,
        ["DateOnly"] = new DateOnly(2000, 1, 1),
        ["TimeOnly"] = TimeOnly.MinValue,
        ["DateTime"] = new DateTime(2000, 1, 1, 0, 0, 0, DateTimeKind.Unspecified),
        ["DateTimeOffset"] = DateTimeOffset.UnixEpoch,
        ["TimeSpan"] = TimeSpan.Zero,
        ["byte[]"] = Array.Empty<byte>(),
        ["ReadOnlyMemory<byte>"] = ReadOnlyMemory<byte>.Empty,
        ["ArraySegment<byte>"] = ArraySegment<byte>.Empty,
        ["short[]"] = Array.Empty<short>(),
        ["int[]"] = Array.Empty<int>(),
        ["uint[]"] = Array.Empty<uint>(),
        ["string[]"] = Array.Empty<string>(),
        ["object[]"] = Array.Empty<object>(),
        ["List<int>"] = new List<int>(),
    };

    [Test]
    public async Task Every_built_in_type_is_listed_and_read_as_stated()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        List<uint> listed = [];
        foreach (string[] row in s_page.Rows("Reading results"))
        {
            foreach (string type in ReferencePage.CodeIn(row[0]))
            {
                await using DbCommand select = db.Sql.CreateCommand($"select null::{type}, '{type}'::regtype::oid");
                await using DbDataReader reader = await select.ExecuteReaderAsync();
                await reader.ReadAsync();
                Assert.That(reader.GetFieldType(0), Is.EqualTo(s_samples[row[1].Trim('`')].GetType()), type);
                listed.Add((uint)reader.GetValue(1));
            }
        }

        // No client can read a tid.
        listed.Add(SqlTypes.Tid.Oid);
        Assert.That(SqlTypes.All.Where(type => !type.IsPseudo && type != SqlTypes.Unknown && !listed.Contains(type.Oid)), Is.Empty);
    }

    [Test]
    public async Task Parameters_get_the_stated_types()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        string[][] rows = s_page.Rows("Passing parameters");
        Assert.That(rows, Is.Not.Empty);
        foreach (string[] row in rows)
        {
            foreach (string type in ReferencePage.CodeIn(row[0]))
            {
                await using DbCommand select = db.Sql.CreateCommand($"select pg_typeof(@value) = '{row[1].Trim('`')}'::regtype");
                select.Parameters.Add(new ShardForgeParameter("value", s_samples[type]));
                Assert.That(await select.ExecuteScalarAsync(), Is.True, type);
            }
        }
    }
}
