using System.Runtime.InteropServices;

namespace ShardForge.Platforms;

/// <summary>Works around a fault of Wine 8 that otherwise kills threads of the runtime.</summary>
/// <remarks>
/// Wine keeps a list of its own exception handlers in each thread, which Windows on x64 does not. When managed code catches a native
/// exception, .NET 10 resumes without unwinding that list, and the thread's next exception calls a handler on a dead part of the stack.
/// </remarks>
internal static partial class WineFrames
{
    /// <summary>A vectored exception handler, which cannot be managed code.</summary>
    private static ReadOnlySpan<byte> Handler =>
    [
        0x48, 0x8B, 0x01,                                                       // mov rax, [rcx]           the exception's record
        0x80, 0x78, 0x03, 0x40,                                                 // cmp byte [rax + 3], 0x40 Wine catches notices itself
        0x74, 0x0D,                                                             // je done
        0x65, 0x48, 0xC7, 0x04, 0x25, 0, 0, 0, 0, 0xFF, 0xFF, 0xFF, 0xFF,       // mov qword gs:[0], -1     the empty list
        0x31, 0xC0,                                                             // done: xor eax, eax       continue the search
        0xC3,                                                                   // ret
    ];

    public static unsafe void ForgetAtEachException()
    {
        const uint CommitAndReserve = 0x3000, ExecuteAndWrite = 0x40;
        void* code = VirtualAlloc(null, (nuint)Handler.Length, CommitAndReserve, ExecuteAndWrite);
        Handler.CopyTo(new Span<byte>(code, Handler.Length));
        AddVectoredExceptionHandler(first: 1, code);
    }

    [LibraryImport("kernel32")]
    private static unsafe partial void* VirtualAlloc(void* address, nuint bytes, uint kind, uint protection);

    [LibraryImport("kernel32")]
    private static unsafe partial void* AddVectoredExceptionHandler(uint first, void* handler);
}
