using System.Reflection;
using ShardForge.Sql;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Syntax;
using ShardForge.Tests.Architecture;

namespace ShardForge.Tests.Docs;

/// <summary>docs/reference/exceptions.md agrees with the code on which errors exist and which of them are transient.</summary>
public sealed class ExceptionsPageTests
{
    private static readonly ReferencePage s_page = new("exceptions.md");

    private static IEnumerable<Type> Exceptions =>
        Library.Types.Where(static type => type.IsVisible && type.IsAssignableTo(typeof(Exception)));

    [Test]
    public void Every_public_exception_is_listed() => Assert.That(
        s_page.Rows("Exceptions").Select(static row => row[0].Trim('`')), Is.EquivalentTo(Exceptions.Select(static type => type.Name)));

    [Test]
    public void Each_exception_is_transient_and_translated_as_stated()
    {
        foreach (Type type in Exceptions.Where(static type => type.IsSubclassOf(typeof(ShardForgeException))))
        {
            string[] row = s_page.Rows("Exceptions").Single(each => each[0] == $"`{type.Name}`");
            ConstructorInfo constructor = type.GetConstructors()[0];
            ShardForgeException error = (ShardForgeException)constructor.Invoke(
                [.. constructor.GetParameters().Select(static parameter => parameter.ParameterType == typeof(string) ? "text" : null)]);
            Assert.That(row[1], Is.EqualTo(YesOrNo(error.IsTransient)), type.Name);

            // The cell is empty for an exception that no SQL statement causes, and that therefore has no SQLSTATE of its own.
            string code = row[2].Length == 0 ? "XX000" : row[2].Trim('`');
            Assert.That(ErrorTranslation.Translate(error)?.SqlState, Is.EqualTo(code), type.Name);
        }
    }

    [Test]
    public void Each_sqlstate_exists_and_is_transient_as_stated()
    {
        IEnumerable<FieldInfo> constants = Library.Types.SelectMany(static type => type.GetFields()).Where(static each => each.IsLiteral);
        string[] known = [.. constants.Select(static constant => constant.GetRawConstantValue()).OfType<string>()];
        string[][] rows = s_page.Rows("SQLSTATEs");
        Assert.That(rows, Is.Not.Empty);
        foreach (string[] row in rows)
        {
            string code = row[0].Trim('`');
            Assert.That(known, Does.Contain(code));
            Assert.That(row[1], Is.EqualTo(YesOrNo(new ShardForgeSqlException(new SqlException(code, "text")).IsTransient)), code);
        }
    }

    private static string YesOrNo(bool flag) => flag ? "yes" : "no";
}
