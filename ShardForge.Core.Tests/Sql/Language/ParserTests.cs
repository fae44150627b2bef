using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Tests.Sql.Language;

public sealed class ParserTests
{
    [Test]
    public void Statements_parse_to_the_recorded_syntax_trees() =>
        GoldenCases.Check("Statements.txt",
            text => string.Join('\n', SqlParser.Parse(text).Select(parsed => SyntaxText.Of(parsed.Statement))));

    [Test]
    public void Operator_precedence_matches_the_recorded_syntax_trees() =>
        GoldenCases.Check("Expressions.txt", text => SyntaxText.Of(SqlParser.ParseExpression(text)));

    /// <summary>The expected messages and positions were recorded from PostgreSQL 15.</summary>
    [Test]
    public void Syntax_errors_have_the_message_and_position_of_PostgreSQL() => GoldenCases.Check("Mistakes.txt", text =>
    {
        SqlException error = Assert.Throws<SqlException>(() => SqlParser.Parse(text))!;
        return $"{error.SqlState} at {error.Position}: {error.Message}";
    });

    [Test]
    public void Each_statement_keeps_its_own_text()
    {
        IReadOnlyList<ParsedStatement> parsed = SqlParser.Parse(" ;select 1 -- one\n ; ; values (2);");
        Assert.That(parsed.Select(each => each.Text), Is.EqualTo(new[] { "select 1", "values (2)" }));
    }

    [Test]
    public void Error_positions_count_code_points_and_not_UTF16_units()
    {
        SqlException error = Assert.Throws<SqlException>(() => SqlParser.Parse("select '😀😀' from from"))!;
        Assert.That(error.Position, Is.EqualTo(18));
    }

    [TestCase("select {0}1{1}", "(", ")")]
    [TestCase("select {0}{1}", "array[", "]")]
    [TestCase("select {0}array[{1}]", "array[1] || ", "")]
    [TestCase("select {0}1{1}", "case when true then ", " end")]
    [TestCase("select {0}true{1}", "not ", "")]
    [TestCase("select {0}1{1}", "- ", "")]
    [TestCase("select {0}1{1}", "1 + ", "")]
    [TestCase("select {0}1{1}", "", " + 1")]
    [TestCase("select {0}1{1}", "f(", ")")]
    [TestCase("select {0}1{1}", "", "::int")]
    [TestCase("select a{0}{1}", "", "[1]")]
    [TestCase("{0}select 1{1}", "(", ")")]
    [TestCase("{0}select 1{1}", "select (", ")")]
    [TestCase("{0}select 1{1}", "", " union select 1")]
    [TestCase("select * from {0}a{1}", "", " natural join a")]
    [TestCase("select * from {0}a{1}", "a join ", " on true")]
    [TestCase("select * from {0}a{1}", "(", " cross join a)")]
    [TestCase("{0}select 1{1}", "with a as (", ") select 1")]
    [TestCase("select 1 group by {0}a{1}", "grouping sets (", ")")]
    [TestCase("{0}select 1{1}", "explain ", "")]
    [TestCase("{0}select 1{1}", "prepare a as ", "")]
    public void Deep_nesting_is_rejected_before_the_stack_overflows(string format, string open, string close)
    {
        string text = string.Format(format, string.Concat(Enumerable.Repeat(open, 10_000)),
            string.Concat(Enumerable.Repeat(close, 10_000)));
        SqlException error = Assert.Throws<SqlException>(() => SqlParser.Parse(text))!;
        Assert.That(error.SqlState, Is.EqualTo(SqlState.StatementTooComplex).Or.EqualTo(SqlState.SyntaxError), error.Message);
        if (!open.StartsWith("explain", StringComparison.Ordinal) && !open.StartsWith("prepare", StringComparison.Ordinal))
            Assert.That(error.SqlState, Is.EqualTo(SqlState.StatementTooComplex));
    }

    [Test]
    public void A_small_stack_lowers_the_nesting_limit_and_does_not_overflow()
    {
        string text = $"select {string.Concat(Enumerable.Repeat("f((", 450))}1{string.Concat(Enumerable.Repeat("))", 450))}";
        string? state = null;
        Thread thread = new(() => state = Assert.Throws<SqlException>(() => SqlParser.Parse(text))!.SqlState, maxStackSize: 256 << 10);
        thread.Start();
        thread.Join();
        Assert.That(state, Is.EqualTo(SqlState.StatementTooComplex));
        Assert.That(SqlParser.Parse(text), Has.Count.EqualTo(1));
    }

    [Test]
    public void Long_and_or_chains_do_not_count_as_deep_nesting()
    {
        string text = $"select {string.Join(" or ", Enumerable.Repeat("a = 1 and b = 2", 10_000))}";
        Assert.That(SqlParser.Parse(text), Has.Count.EqualTo(1));
    }

    /// <summary>Truncates, duplicates and splices the statements of the golden files. Each must parse or raise a typed error.</summary>
    [Test]
    public void Malformed_statements_raise_only_typed_errors()
    {
        const int Seed = 20261221;
        string folder = Path.Combine(AppContext.BaseDirectory, "Sql", "Language");
        string[] texts = [.. File.ReadAllText(Path.Combine(folder, "Statements.txt")).Split("\n\n")
            .Select(part => part.Split("\n----")[0])];
        Random random = new(Seed);
        int parsed = 0;
        for (int i = 0; i < 10_000; i++)
        {
            string text = Break(texts[random.Next(texts.Length)], texts[random.Next(texts.Length)], random);
            try
            {
                parsed += SqlParser.Parse(text, random.Next(2) == 0 ? null : new HashSet<string> { "a", "b" }).Count;
            }
            catch (SqlException error)
            {
                Assert.That(error.Position, Is.InRange(0, text.Length + 1), text);
            }
            catch (Exception error)
            {
                Assert.Fail($"{i} with seed {Seed}: {error}\n{text}");
            }
        }

        Assert.That(parsed, Is.GreaterThan(1000));
    }

    private static string Break(string text, string other, Random random)
    {
        int at = random.Next(text.Length + 1);
        int end = random.Next(at, text.Length + 1);
        return random.Next(5) switch
        {
            0 => text[..at],
            1 => text[..at] + text[end..],
            2 => text[..end] + text[at..],
            3 => text[..at] + other[random.Next(other.Length + 1)..],
            _ => text[..at] + (char)random.Next(1, 0x180) + text[at..],
        };
    }
}
