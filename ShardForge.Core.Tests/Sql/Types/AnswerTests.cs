using System.Buffers;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Tests.Sql.Types;

/// <summary>Compares expressions with results recorded from PostgreSQL, one for each line: <c>expression ⇒ value : type</c>.</summary>
public sealed class AnswerTests
{
    private const string Arrow = " ⇒ ";

    [TestCase("Operators.txt")]
    [TestCase("Functions.txt")]
    public void Expressions_match_PostgreSQL(string file)
    {
        Evaluator evaluator = new(EvaluationContext.Default);
        Check(file, evaluator.Answer);
    }

    [Test]
    public void Wire_encodings_of_values_match_PostgreSQL() => Check("Binary.txt", line =>
    {
        int space = line.IndexOf(' ', StringComparison.Ordinal);
        Assert.That(SqlTypes.TryGet(line[..space], out SqlType? type));
        SqlValue value = type!.Format.Parse(line[(space + 1)..], EvaluationContext.Default);
        ArrayBufferWriter<byte> bytes = new();
        type.Format.Write(value, bytes);
        string text = type.Format.Format(type.Format.Read(bytes.WrittenSpan), EvaluationContext.Default);
        Assert.That(text, Is.EqualTo(type.Format.Format(value, EvaluationContext.Default)), "read back");
        return Convert.ToHexStringLower(bytes.WrittenSpan);
    });

    private static IEnumerable<string> Lines(string file) =>
        File.ReadLines(Path.Combine(AppContext.BaseDirectory, "Sql", "Types", file)).Where(line => line[0] != '#');

    private static void Check(string file, Func<string, string> answer)
    {
        List<string> wrong = [];
        foreach (string line in Lines(file))
        {
            string[] parts = line.Split(Arrow);
            string actual = answer(parts[0]);
            if (actual != parts[1])
                wrong.Add($"{line}, not {actual}");
        }

        Assert.That(wrong, Is.Empty);
    }

    /// <summary>Arbitrary bytes from a client must decode to a value or raise a typed error.</summary>
    [Category("Slow")]
    [Test]
    public void Corrupt_binary_values_raise_only_typed_errors()
    {
        Random random = new(20261221);
        string[] texts = [.. Lines("Binary.txt")];
        for (int i = 0; i < 20_000; i++)
        {
            string line = texts[random.Next(texts.Length)];
            byte[] bytes = Convert.FromHexString(line.Split(Arrow)[1]);
            Assert.That(SqlTypes.TryGet(line[..line.IndexOf(' ', StringComparison.Ordinal)], out SqlType? type));
            if (bytes.Length > 0)
                bytes[random.Next(bytes.Length)] = (byte)random.Next(256);
            try
            {
                int length = random.Next(2) == 0 ? bytes.Length : random.Next(bytes.Length + 1);
                type!.Format.Format(type.Format.Read(bytes.AsSpan(0, length)), EvaluationContext.Default);
            }
            catch (SqlException)
            {
                // A typed error is an acceptable result.
            }
        }
    }

    [Test]
    public void Undefined_and_ambiguous_operators_have_different_SQLSTATEs()
    {
        SqlException missing = Assert.Throws<SqlException>(() =>
            OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, "+", SqlTypes.Int4, SqlTypes.Boolean, position: 5))!;
        Assert.That((missing.SqlState, missing.Position), Is.EqualTo(("42883", 5)));
        SqlException ambiguous = Assert.Throws<SqlException>(() =>
            OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, "+", SqlTypes.Unknown, SqlTypes.Unknown, position: 1))!;
        Assert.That(ambiguous.SqlState, Is.EqualTo("42725"));
    }
}
