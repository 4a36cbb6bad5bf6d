// Prints what a process sees of its container, one "KEY<tab>VALUE" per line (container_view.py).
//
//   probe main NAME   prints its own view, then that of "probe exec NAME", then "end", and sleeps
//   probe exec NAME   sends its view to the first, over an abstract socket
//   probe nest NAME   as "main", after moving to a child cgroup, as systemd and Docker do
//   probe try NAME    as "exec", but fails unless the first is waiting for it
//   probe exit        exits
//   probe             sleeps, as a pod's pause process
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <linux/filter.h>
#include <linux/keyctl.h>
#include <linux/nsfs.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <unistd.h>

static FILE* out;

static void print_content(const char* path) {
  FILE* file = fopen(path, "r");
  fprintf(out, "content %s\t", path);
  if (!file) fputs(strerrorname_np(errno), out);
  for (int c; file && (c = getc(file)) != EOF;) putc(c == '\n' ? '|' : c == '\t' ? ' ' : c, out);
  putc('\n', out);
  if (file) fclose(file);
}

static void print_file(const char* path) {
  struct stat st;
  char target[256] = "";
  if (lstat(path, &st) != 0) return;
  fprintf(out, "file %s\t%o %d:%d", path, st.st_mode, st.st_uid, st.st_gid);
  if (st.st_rdev) fprintf(out, " device %d:%d", major(st.st_rdev), minor(st.st_rdev));
  if (readlink(path, target, sizeof target - 1) > 0) {
    fprintf(out, " -> %s\n", target);
  } else {
    fprintf(out, " %s\n", access(path, W_OK) == 0 ? "writable" : strerrorname_np(errno));
  }
}

static void for_each(const char* pattern, void (*print)(const char*)) {
  glob_t found;
  if (glob(pattern, GLOB_BRACE, NULL, &found) != 0) return;
  for (size_t i = 0; i < found.gl_pathc; ++i) print(found.gl_pathv[i]);
}

static void print_namespace(const char* path) {
  struct stat own, users, owner;
  const int fd = open(path, O_RDONLY);
  fstat(fd, &own);
  stat("/proc/self/ns/user", &users);
  const int owned = fstat(ioctl(fd, NS_GET_USERNS), &owner) == 0 && owner.st_ino == users.st_ino;
  fprintf(out, "namespace %s\t%lu\n", basename(path), own.st_ino);
  fprintf(out, "owner %s\t%s\n", basename(path), owned ? "its user namespace" : "another");
}

// No call is carried out: a second filter asks for a tracer, which gives ENOSYS. An error from the
// container's filter takes precedence.
static void print_denied_calls(void) {
  enum { kMark = 0x5ec0 };
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[5])),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, kMark, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
  struct sock_fprog program = {4, code};
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) != 0) abort();
  // 335 to 423 are unassigned or exempt from filters. Older libseccomp knows none above 450.
  for (long call = 0; call <= 450; call = call == 334 ? 424 : call + 1) {
    syscall(call, 0L, 0L, 0L, 0L, 0L, (long)kMark);
    if (errno != ENOSYS) fprintf(out, "call %ld\t%s\n", call, strerrorname_np(errno));
    syscall(SYS_getpid, 0L, 0L, 0L, 0L, 0L, 0L);  // clears the mark from its register
  }
}

static void print_process(void) {
  char text[256] = "";
  for_each("/proc/self/{status,cgroup,oom_score_adj,uid_map,gid_map,personality}", print_content);
  for_each("/proc/self/ns/{cgroup,ipc,mnt,net,pid,user,uts}", print_namespace);
  for (char** entry = environ; *entry; ++entry) {
    const int name = (int)strcspn(*entry, "=");
    fprintf(out, "env %.*s\t%s\n", name, *entry, *entry + name + 1);
  }
  for (int resource = 0; resource < RLIM_NLIMITS; ++resource) {
    struct rlimit limit;
    getrlimit(resource, &limit);
    fprintf(out, "rlimit %d\t%ld %ld\n", resource, limit.rlim_cur, limit.rlim_max);
  }
  fprintf(out, "directory\t%s\n", getcwd(text, sizeof text));
  fprintf(out, "process\tfirst %d, session leader %d, terminal %d, nice %d, securebits %d\n",
          getpid() == 1, getsid(0) == getpid(), open("/dev/tty", O_RDONLY) >= 0,
          getpriority(PRIO_PROCESS, 0), prctl(PR_GET_SECUREBITS));
  fprintf(out, "scheduling\tpolicy %d, huge pages disabled %d\n", sched_getscheduler(0),
          prctl(PR_GET_THP_DISABLE, 0, 0, 0, 0));
  fprintf(out, "reopen stderr\t%d\n", open("/dev/stderr", O_WRONLY | O_NOCTTY) >= 0);
  print_content("/proc/self/attr/apparmor/current");
  fprintf(out, "keyring\t%ld\n",
          syscall(SYS_keyctl, KEYCTL_GET_KEYRING_ID, KEY_SPEC_SESSION_KEYRING, 0));
  print_denied_calls();
}

// access() asks the device cgroup, but not the driver.
static void print_device_access(mode_t type, int major, int minor) {
  const char* path = "/dev/probed";
  const int made = mknod(path, type | 0600, makedev(major, minor)) == 0;
  fprintf(out, "device %o %d:%d\tcreate %d, read %d, write %d\n", type, major, minor, made,
          access(path, R_OK) == 0, access(path, W_OK) == 0);
  unlink(path);
}

// Afterwards, no process can join the container's own cgroup. Does nothing with cgroup v1.
static void enter_child_cgroup(void) {
  char path[512];
  FILE* file = fopen("/proc/self/cgroup", "r");
  const int unified = fscanf(file, "0::/%511s", path) == 1;
  fclose(file);
  if (!unified) return;
  const int back = open(".", O_PATH);
  if (chdir("/sys/fs/cgroup") != 0 || chdir(path) != 0 || mkdir("init", 0755) != 0) abort();
  const int procs = open("init/cgroup.procs", O_WRONLY);
  const int control = open("cgroup.subtree_control", O_WRONLY);
  if (write(procs, "0", 1) < 0 || fchdir(back) != 0) abort();
  while (write(control, "+memory", 7) < 0) usleep(20000);  // until "probe try" has left
  closefrom(back);
}

static void print_container(void) {
  print_device_access(S_IFBLK, 7, 0);
  print_device_access(S_IFCHR, 1, 3);
  print_device_access(S_IFCHR, 10, 200);
  print_device_access(S_IFCHR, 10, 229);
  for_each("/proc/{self/mountinfo,1/comm}", print_content);
  for_each("/etc/{hosts,hostname,resolv.conf}", print_content);
  for_each("/proc/sys/kernel/{hostname,domainname,shm_rmid_forced}", print_content);
  for_each("/proc/sys/net/ipv4/{ip_unprivileged_port_start,ping_group_range}", print_content);
  for_each("/proc/sys/net/ipv4/{ip_local_port_range,tcp_keepalive_time}", print_content);
  for_each("/sys/fs/cgroup/{cpu/cpu.{shares,cfs_quota_us,cfs_period_us},pids/pids.max}",
           print_content);
  for_each("/sys/fs/cgroup/{memory/memory.{,memsw.}limit_in_bytes,devices/devices.list}",
           print_content);
  for_each("/sys/fs/cgroup/{cpu.{max,weight},memory.{max,swap.max,oom.group},pids.max}",
           print_content);
  for_each("/sys/fs/cgroup/{cgroup.{controllers,type},memory.{min,low,high}}", print_content);
  for_each("/sys/fs/cgroup/{cgroup.procs,cpu.pressure,io.stat,cpuset.cpus.effective}", print_file);
  for_each("{/,.,/etc/*,/dev,/dev/*,/dev/net/*,/dev/pts/*,/v,/v/*,/v/*/*}", print_file);
  for_each("/var/run/secrets/kubernetes.io/serviceaccount{,/token,/..data/,/..data/*}", print_file);
  for_each("/v/*/{..data/,..data/*}", print_file);
  for_each("/proc/{sys/kernel/domainname,sysrq-trigger}", print_file);
}

static void print_descriptors(void) {
  for (int fd = 0; fd < 64; ++fd) {
    struct stat st;
    if (fstat(fd, &st) != 0) continue;
    fprintf(out, "descriptor %d\ttype %o, owner %d\n", fd, st.st_mode & S_IFMT, st.st_uid);
  }
}

int main(int argc, char** argv) {
  if (argc != 3) return argc == 2 ? 0 : pause();
  static char view[1 << 20];
  out = fmemopen(view, sizeof view, "w");
  print_descriptors();
  if (strcmp(argv[1], "nest") == 0) enter_child_cgroup();
  print_process();
  struct sockaddr_un address = {AF_UNIX, ""};
  strncpy(address.sun_path + 1, argv[2], sizeof address.sun_path - 2);
  const int fd = socket(AF_UNIX, SOCK_STREAM, 0);
  const int once = strcmp(argv[1], "try") == 0;
  if (once || strcmp(argv[1], "exec") == 0) {
    while (connect(fd, (struct sockaddr*)&address, sizeof address) != 0) {
      if (once) return 1;
      usleep(20000);
    }
    fclose(out);
    return dprintf(fd, "%s", view) < 0;
  }
  print_container();
  fclose(out);
  fputs(view, stdout);
  if (bind(fd, (struct sockaddr*)&address, sizeof address) != 0 || listen(fd, 1) != 0) return 1;
  FILE* other = fdopen(accept(fd, NULL, NULL), "r");
  while (fgets(view, sizeof view, other)) printf("exec %s", view);
  puts("end");
  fflush(stdout);
  pause();
}
