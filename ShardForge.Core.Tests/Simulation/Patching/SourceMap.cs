using System.Reflection.Metadata;
using System.Reflection.Metadata.Ecma335;
using Mono.Cecil;
using Mono.Cecil.Cil;
using Mono.Cecil.Rocks;
using MethodDefinition = Mono.Cecil.MethodDefinition;
using ModuleDefinition = Mono.Cecil.ModuleDefinition;
using SequencePoint = System.Reflection.Metadata.SequencePoint;

namespace ShardForge.Tests.Simulation;

/// <summary>The instructions of one statement or condition of the library's source, as the compiler has written them.</summary>
/// <param name="Method">The method that has them.</param>
/// <param name="File">The source file, relative to the library's folder.</param>
/// <param name="Start">The line and the column at which the statement begins.</param>
/// <param name="End">The line and the column after it.</param>
/// <param name="Code">All its instructions, in their long forms.</param>
/// <param name="Own">Those without what the compiler adds for <c>await</c>, <c>using</c> and the like.</param>
internal sealed record Statement(
    MethodDefinition Method, string File, (int Line, int Column) Start, (int Line, int Column) End, Instruction[] Code, Instruction[] Own)
{
    public bool IsAssertion => Array.Exists(Code, static each => each.Operand is MethodReference { DeclaringType.Name: "Invariant" });

    /// <summary>The type and the method as the source names them, also for a lambda or a state machine.</summary>
    public string MethodName
    {
        get
        {
            (Mono.Cecil.TypeDefinition type, string name) = (Method.DeclaringType, Method.Name);
            for (; type.Name[0] == '<' && type.IsNested; type = type.DeclaringType)
                name = name[0] == '<' || type.Name[1] == '>' ? name : type.Name;
            string own = name.Split([">b__", ">d__", ">g__"], StringSplitOptions.None)[0].Split('<', '.', '-')[^1];
            return $"{type.Name.Split('`')[0]}.{own}";
        }
    }
}

/// <summary>Finds the statements of an assembly through its symbols. They must be read before any instruction is added.</summary>
internal static class SourceMap
{
    private const string Library = "ShardForge.Core";

    /// <summary>The library's source folder, in the repository in which this program was built.</summary>
    public static string Folder { get; } = FindFolder(AppContext.BaseDirectory);

    public static List<Statement> Read(ModuleDefinition module, string assemblyFile, Func<string, bool> wantsFile)
    {
        using MetadataReaderProvider provider =
            MetadataReaderProvider.FromPortablePdbStream(File.OpenRead(Path.ChangeExtension(assemblyFile, "pdb")));
        MetadataReader symbols = provider.GetMetadataReader();
        Dictionary<DocumentHandle, string> files = [];
        foreach (DocumentHandle document in symbols.Documents)
        {
            string file = symbols.GetString(symbols.GetDocument(document).Name).Split($"/{Library}/")[^1];
            if (wantsFile(file))
                files[document] = file;
        }

        List<Statement> statements = [];
        foreach (MethodDefinition method in module.GetTypes().SelectMany(static type => type.Methods).Where(static each => each.HasBody))
        {
            MethodDefinitionHandle handle = MetadataTokens.MethodDefinitionHandle((int)method.MetadataToken.RID);
            SequencePoint[] points = [.. symbols.GetMethodDebugInformation(handle).GetSequencePoints()];
            if (Array.Exists(points, point => files.ContainsKey(point.Document)))
                statements.AddRange(Split(method, points, files));
        }

        return statements;
    }

    private static IEnumerable<Statement> Split(MethodDefinition method, SequencePoint[] points, Dictionary<DocumentHandle, string> files)
    {
        method.Body.SimplifyMacros();
        Queue<Instruction> rest = new(method.Body.Instructions.SkipWhile(each => each.Offset < points[0].Offset));
        for (int i = 0; i < points.Length;)
        {
            SequencePoint point = points[i];
            List<Instruction> code = [], own = [];
            do
            {
                // After an await, the statement goes on under a hidden point as soon as it has the result.
                bool isOwn = !points[i++].IsHidden;
                while (rest.TryPeek(out Instruction? next) && (i == points.Length || next.Offset < points[i].Offset))
                {
                    code.Add(rest.Dequeue());
                    if (isOwn)
                        own.Add(next);
                    isOwn |= next.Operand is MethodReference { Name: "GetResult", ReturnType.MetadataType: not MetadataType.Void };
                }
            }
            while (i < points.Length && points[i].IsHidden);

            if (!point.IsHidden && files.TryGetValue(point.Document, out string? file))
                yield return new(method, file, (point.StartLine, point.StartColumn), (point.EndLine, point.EndColumn), [.. code], [.. own]);
        }
    }

    private static string FindFolder(string below) => Directory.Exists(Path.Combine(below, Library, "Projects"))
        ? Path.Combine(below, Library)
        : FindFolder(Path.GetDirectoryName(below) ?? throw new InvalidOperationException("The simulation must run inside its repository."));
}
