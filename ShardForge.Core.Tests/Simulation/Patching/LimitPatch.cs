using System.Text.RegularExpressions;
using Mono.Cecil;
using Mono.Cecil.Cil;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes the limits of <see cref="LimitKnobs"/> changeable in one assembly.</summary>
/// <remarks>
/// The compiler copies a constant to wherever it is used. So this looks for the constant's name in the source, and for its value in the
/// instructions of that statement, and adds an exclusive or with a field. A field that is zero changes nothing. Where the compiler has
/// calculated with the constant, as in <c>2 * BytesMax</c>, the value is not there, and the knob is left alone everywhere.
/// </remarks>
internal static partial class LimitPatch
{
    private static readonly ILookup<string, Mention> s_mentions = FindMentions().ToLookup(static each => each.File, StringComparer.Ordinal);

    public static bool Concerns(string file) => s_mentions.Contains(file);

    /// <returns>For each use of a knob, its name, and after a tab its place if it cannot be changed there.</returns>
    public static List<string> Apply(ModuleDefinition module, IEnumerable<Statement> statements, Func<string, FieldDefinition> fieldOf)
    {
        List<string> uses = [];
        ILookup<string, Statement> files = statements.ToLookup(static each => each.File, StringComparer.Ordinal);
        foreach (IGrouping<(Statement Statement, LimitKnob Knob), Mention> use in
            from file in files
            from mention in s_mentions[file.Key]
            from statement in FindInnermost(file, mention.At)
            group mention by (statement, mention.Knob))
        {
            (Statement statement, LimitKnob knob) = use.Key;
            Instruction[] loads = Array.FindAll(statement.Code, each => knob.Constant == each.Operand switch
            {
                int value => value,
                long value => value,
                _ => (long?)null,
            });
            bool isFound = loads.Length == use.Count() && statement.Method is not { IsConstructor: true, IsStatic: true };
            uses.Add(isFound ? knob.Name : $"{knob.Name}\t{statement.File}:{statement.Start.Line}");
            foreach (Instruction load in isFound ? loads : [])
            {
                Instruction[] change = [.. Load(fieldOf(knob.Name), load.Operand is int), Instruction.Create(OpCodes.Xor)];
                Edges.InsertAfter(statement.Method, load, change);
            }
        }

        foreach (LimitKnob knob in LimitKnobs.All.Where(static each => each.Constant is null))
        {
            if (module.GetType(knob.Type.FullName)?.Properties.FirstOrDefault(each => each.Name == knob.Member) is not { } property)
                continue;
            uses.Add(knob.Name);
            Mono.Collections.Generic.Collection<Instruction> getter = property.GetMethod.Body.Instructions;
            Instruction[] code =
            [
                Instruction.Create(OpCodes.Ldsfld, fieldOf(knob.Name)), Instruction.Create(OpCodes.Brfalse, getter[0]),
                .. Load(fieldOf(knob.Name), property.PropertyType.MetadataType == MetadataType.Int32), Instruction.Create(OpCodes.Ret),
            ];
            foreach ((int i, Instruction instruction) in code.Index())
                getter.Insert(i, instruction);
        }

        return uses;
    }

    private static Instruction[] Load(FieldDefinition field, bool isInt) =>
        [Instruction.Create(OpCodes.Ldsfld, field), Instruction.Create(isInt ? OpCodes.Conv_I4 : OpCodes.Conv_I8)];

    // A statement includes the text of its lambdas. The initializer of a field is one statement in each constructor.
    private static IEnumerable<Statement> FindInnermost(IEnumerable<Statement> file, (int, int) at) =>
        file.Where(each => each.Start.CompareTo(at) <= 0 && each.End.CompareTo(at) > 0).GroupBy(static each => (each.Start, each.End))
            .OrderByDescending(static span => span.Key.Start).ThenBy(static span => span.Key.End).Take(1).SelectMany(static span => span);

    private static IEnumerable<Mention> FindMentions()
    {
        ILookup<string, LimitKnob> knobs =
            LimitKnobs.All.Where(static each => each.Constant is not null).ToLookup(static each => each.Member, StringComparer.Ordinal);
        foreach (string path in Directory.EnumerateFiles(SourceMap.Folder, "*.cs", SearchOption.AllDirectories))
        {
            string text = File.ReadAllText(path);
            HashSet<string> declared = [.. Declaration().Matches(text).Select(static type => type.Groups["name"].Value)];
            if (!LimitKnobs.All.Any(knob => declared.Contains(knob.Owner) || text.Contains(knob.Name, StringComparison.Ordinal)))
                continue;
            foreach ((int i, string line) in text.Split('\n').Index())
            {
                foreach (Match name in Name().Matches(line.Split("//")[0]))
                {
                    Group type = name.Groups["type"];
                    if (knobs[name.Groups["member"].Value].FirstOrDefault(each =>
                        type.Success ? each.Type.Name == type.Value : declared.Contains(each.Owner)) is { } knob)
                    {
                        yield return new(Path.GetRelativePath(SourceMap.Folder, path), (i + 1, name.Index + 1), knob);
                    }
                }
            }
        }
    }

    [GeneratedRegex(@" (class|struct|record|interface) (?<name>[A-Z]\w*)", RegexOptions.ExplicitCapture)]
    private static partial Regex Declaration();

    // This matches the end of a dotted name, unless that is being assigned.
    [GeneratedRegex(@"((?<type>\w+)\.|(?<![.\w]))(?<member>[A-Z]\w*)\b(?!\.\w| = )", RegexOptions.ExplicitCapture)]
    private static partial Regex Name();

    private sealed record Mention(string File, (int Line, int Column) At, LimitKnob Knob);
}
