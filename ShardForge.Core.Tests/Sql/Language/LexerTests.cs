using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Tests.Sql.Language;

public sealed class LexerTests
{
    [TestCase("SeLeCt_It", "select_it")]
    [TestCase("ÄhM", "Ähm", Description = "Only A to Z become small.")]
    [TestCase("\"A\"\"b\"", "A\"b")]
    [TestCase("a$1", "a$1")]
    [TestCase("U&\"d\\0061t\\+000061\"", "data")]
    [TestCase("u&\"d!0061ta\" uescape '!'", "data")]
    public void Identifiers_are_normalized_as_the_catalog_stores_them(string text, string name) =>
        Assert.That(((ColumnReference)SqlParser.ParseExpression(text)).Name, Is.EqualTo(name));

    [Test]
    public void Long_identifiers_are_truncated_at_a_character_boundary()
    {
        string name = ((ColumnReference)SqlParser.ParseExpression(new string('a', 62) + "äb")).Name;
        Assert.That(name, Is.EqualTo(new string('a', 62)));
    }

    [TestCase("'it''s'", "it's")]
    [TestCase("'a'\n -- and\n 'b'", "ab")]
    [TestCase(@"e'a\n\x41\101\u0041\U0001F600\'\\'", "a\nAAA😀'\\")]
    [TestCase(@"e'\ud83d\ude00\xf0\x9f\x98\x80'", "😀😀")]
    [TestCase(@"U&'\D83D\DE00\\'", "😀\\")]
    [TestCase("$$a'b$$", "a'b")]
    [TestCase("$x$a$$b$x$", "a$$b")]
    public void String_literals_are_unescaped(string text, string value) =>
        Assert.That(((StringLiteral)SqlParser.ParseExpression(text)).Value, Is.EqualTo(value));

    [TestCase("12", "12")]
    [TestCase("1_000", "1000")]
    [TestCase("0x1F", "31")]
    [TestCase("0b101", "5")]
    [TestCase("0o17", "15")]
    [TestCase(".5e-3", ".5e-3")]
    [TestCase("-9223372036854775808", "-9223372036854775808")]
    public void Numeric_literals_in_any_notation_are_converted_to_decimal(string text, string value) =>
        Assert.That(((NumberLiteral)SqlParser.ParseExpression(text)).Text, Is.EqualTo(value));

    [TestCase("@id", "NamedParameter('id')")]
    [TestCase(":id", "NamedParameter('id')")]
    [TestCase("a=@id", "BinaryOperation(=, a, NamedParameter('id'))")]
    [TestCase("a<@id", "BinaryOperation(<@, a, id)")]
    [TestCase("@other", "UnaryOperation(@, other)")]
    [TestCase("id::id", "CastExpression(id, TypeReference(id))")]
    [TestCase("a[1:id]", "ArraySlice(a, 1, id)", Description = "Only a name that is no parameter can be a bound without a space.")]
    public void An_at_sign_or_colon_before_a_known_name_makes_a_named_parameter(string text, string tree)
    {
        HashSet<string> names = text.Contains('[', StringComparison.Ordinal) ? ["x"] : ["id"];
        Query query = (Query)SqlParser.Parse($"select {text}", names)[0].Statement;
        Assert.That(SyntaxText.Of(((SelectBody)query.Body).Items[0].Value), Is.EqualTo(tree));
    }

    [TestCase("a\0", "22021")]
    [TestCase(@"e'\xff'", "22021")]
    [TestCase(@"e'\u12'", "22025")]
    public void Invalid_characters_and_escapes_are_rejected(string text, string state) =>
        Assert.That(Assert.Throws<SqlException>(() => SqlParser.ParseExpression(text))!.SqlState, Is.EqualTo(state));

    [Test]
    public void A_lone_surrogate_is_rejected() =>
        Assert.That(Assert.Throws<SqlException>(() => SqlParser.ParseExpression($"'{"😀"[0]}'"))!.SqlState, Is.EqualTo("22021"));
}
