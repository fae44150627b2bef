// Debian builds libstdc++, libgcc and OpenSSL only for glibc. These are the few symbols that they miss in musl.
#define _GNU_SOURCE
#include <link.h>
#include <locale.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
char __libc_single_threaded;
int __cpu_model[4];
int __cpu_indicator_init(void) { return 0; }
void *__memcpy_chk(void *to, const void *from, size_t n) { return memcpy(to, from, n); }
void *__memset_chk(void *to, int c, size_t n) { return memset(to, c, n); }
char *__strcat_chk(char *to, const char *from) { return strcat(to, from); }
long __fdelt_chk(long fd) { return fd / 64; }
int __sprintf_chk(char *to, int flag, size_t n, const char *format, ...) { va_list a; va_start(a, format); return vsprintf(to, format, a); }
unsigned arc4random(void) { unsigned r; getrandom(&r, sizeof r, 0); return r; }
#define UNUSED(name) int name() { abort(); }
UNUSED(__fprintf_chk) UNUSED(__vfprintf_chk) UNUSED(__syslog_chk) UNUSED(__strftime_l)
UNUSED(getcontext) UNUSED(makecontext) UNUSED(setcontext)

#include <pthread.h>
struct end { void (*run)(void *); void *object; struct end *next; };
static pthread_key_t key;
static void run_ends(void *first) { for (struct end *e = first; e; e = e->next) e->run(e->object); }
__attribute__((constructor)) static void begin(void) { pthread_key_create(&key, run_ends); }
int __cxa_thread_atexit_impl(void (*run)(void *), void *object) {
  struct end *e = malloc(sizeof *e); *e = (struct end){ run, object, pthread_getspecific(key) }; return pthread_setspecific(key, e);
}

// For C++ exceptions: words[0] is an address, and words[4] gets the unwind table of its library.
static int visit(struct dl_phdr_info *library, size_t size, void *data) {
  size_t *words = data; int found = 0;
  for (const ElfW(Phdr) *p = library->dlpi_phdr; p < library->dlpi_phdr + library->dlpi_phnum; p++) {
    found |= p->p_type == PT_LOAD && words[0] - library->dlpi_addr - p->p_vaddr < p->p_memsz;
    if (p->p_type == PT_GNU_EH_FRAME) words[4] = library->dlpi_addr + p->p_vaddr;
  }
  return found;
}
int _dl_find_object(size_t address, size_t *words) { words[0] = address; return dl_iterate_phdr(visit, words) ? 0 : -1; }
