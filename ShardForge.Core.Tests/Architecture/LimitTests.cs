using System.Globalization;
using System.Reflection;
using System.Text.RegularExpressions;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Architecture;

/// <summary>The simulation makes limits small, so that a run of seconds begins a second file, batch, page or pass.</summary>
public sealed partial class LimitTests
{
    private const string List = "ShardForge.Core.Tests/Simulation/Scheduling/Limits.txt";
    private const string Scope = "ShardForge.Core.Tests/Simulation/Measures/Scope.txt";

    private const BindingFlags Declared =
        BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Static | BindingFlags.Instance | BindingFlags.DeclaredOnly;

    [Test]
    public void Every_limit_of_the_code_that_keeps_data_is_a_knob_of_the_simulation_or_has_a_reason()
    {
        HashSet<string> listed = [.. ListedNames()], types = [.. MeasuredTypes()];
        string[] missing =
        [
            .. from type in Library.Types
               where types.Contains((type.DeclaringType ?? type).Name)
               from member in type.GetMembers(Declared)
               let name = $"{type.Name}.{member.Name}"
               where IsLimit(member) && !listed.Contains(name)
               orderby name
               select name,
        ];

        Assert.That(missing, Is.Empty, $"Add these lines to {List}, each with small values for which the code is still correct:\n\n"
            + string.Concat(missing.Select(static name => $"{name} = 2, 16\n"))
            + "\nIf a limit must not be small, add only its name, below the comment that gives the reason.\n");
    }

    [Test]
    public void Every_listed_limit_exists()
    {
        HashSet<string> members =
            [.. Library.Types.SelectMany(static type => type.GetMembers(Declared), (type, it) => $"{type.Name}.{it.Name}")];

        Assert.That(ListedNames().Where(name => !members.Contains(name)), Is.Empty, $"Rename or delete these in {List}.");
    }

    // A count of up to 16 is reached as it is.
    private static bool IsLimit(MemberInfo member) => member switch
    {
        FieldInfo { IsLiteral: true } field when field.FieldType == typeof(int) || field.FieldType == typeof(long) =>
            Size().IsMatch(field.Name)
            && Convert.ToInt64(field.GetRawConstantValue(), CultureInfo.InvariantCulture) > (Bound().IsMatch(field.Name) ? 16 : 999),
        PropertyInfo { CanWrite: true } property when property.DeclaringType!.Name.EndsWith("Options", StringComparison.Ordinal) =>
            (property.PropertyType == typeof(int) || property.PropertyType == typeof(long)) && Size().IsMatch(property.Name),
        _ => false,
    };

    private static IEnumerable<string> ListedNames() =>
        LinesOf(List).SelectMany(static line => line.Split(" = ")[0].Split(' ', StringSplitOptions.RemoveEmptyEntries));

    private static IEnumerable<string> MeasuredTypes()
    {
        string library = Path.Combine(RepositoryFiles.Root, "ShardForge.Core");
        ILookup<char, string> starts = LinesOf(Scope).ToLookup(static line => line[0], static line => $"{line[2..].Split(':')[0]}/");
        return Directory.EnumerateFiles(library, "*.cs", SearchOption.AllDirectories)
            .Where(path => IsListed('+', path) && !IsListed('-', path))
            .SelectMany(static path => Declaration().Matches(File.ReadAllText(path))).Select(static type => type.Groups["name"].Value);

        bool IsListed(char sign, string path) => starts[sign].Any(start =>
            Path.GetRelativePath(library, path).Replace('\\', '/').Replace('.', '/').StartsWith(start, StringComparison.Ordinal));
    }

    private static IEnumerable<string> LinesOf(string file) => File.ReadLines(Path.Combine(RepositoryFiles.Root, file))
        .Select(static line => line.Split('#')[0].Trim()).Where(static line => line.Length > 0);

    [GeneratedRegex(@"^ *(public|internal|private)[a-z ]* (class|struct|record|interface) (?<name>[A-Z]\w*)",
        RegexOptions.Multiline | RegexOptions.ExplicitCapture)]
    private static partial Regex Declaration();

    [GeneratedRegex("Max$|Min$|From$|AtOnce$|Target$|(Keys|Rows|Entries|Notes)Per[A-Z]", RegexOptions.ExplicitCapture)]
    private static partial Regex Bound();

    [GeneratedRegex("(?<!(Milliseconds|Seconds|Length))(Max|Min)$|From$|AtOnce$|Target$|Bytes|Keys|Rows|Entries|NotesPer",
        RegexOptions.ExplicitCapture)]
    private static partial Regex Size();
}
